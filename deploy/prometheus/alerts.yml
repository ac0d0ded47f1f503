# Alert rules for Prometheus, on the figures of /metrics. Check a changed copy with: promtool check rules alerts.yml
groups:
  - name: dunlin-servers
    rules:
      - alert: DunlinServerDown
        expr: up == 0 and on (job, instance) max_over_time(dunlin_start_time_seconds[1d]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          remedy: Look at the server's log, and start it again.
      - alert: DunlinServerLostOthers
        expr: dunlin_remotes < max_over_time(dunlin_remotes[1h])
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has lost its connection to another server of the cluster"
          remedy: See whether that server runs, and check the network between them.
      - alert: DunlinInternalError
        expr: increase(dunlin_panics_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A bug in {{ $labels.instance }} has cost a {{ $labels.scope }}"
          remedy: Search the server's log for "Internal error", and report the line that has the stack.
      - alert: DunlinSlowConsumers
        expr: sum by (instance, kind) (increase(dunlin_slow_consumers_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has disconnected a {{ $labels.kind }} that read too slowly"
          remedy: /connz?state=closed lists them. Have the client do its work outside of its message callback, or share it by a queue group.
      - alert: DunlinConnectionsNearLimit
        expr: dunlin_connections > 0.9 * (dunlin_max_connections > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} soon accepts no more clients"
          remedy: Raise max_connections and the limit of open files, or add a server.
      - alert: DunlinFilesNearLimit
        expr: process_open_fds > 0.8 * process_max_fds and on (job, instance) dunlin_start_time_seconds
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} soon cannot open files or accept clients"
          remedy: Raise LimitNOFILE in the systemd unit, or ulimit -n.
      - alert: DunlinCertificateExpires
        expr: dunlin_tls_certificate_not_after_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          remedy: Replace the file, then reload with dunlin --signal reload.
      - alert: DunlinHubUnreachable
        expr: dunlin_leafnode_hub_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leaf node {{ $labels.instance }} has no connection to {{ $labels.hub }}"
          remedy: last_error of this remote in /varz says why.
  - name: dunlin-streams
    rules:
      - alert: DunlinStreamsRefuseMessages
        expr: dunlin_jetstream_refusing == 1
        labels: { severity: critical }
        annotations:
          summary: "Streams on {{ $labels.instance }} accept no messages"
          remedy: /healthz says why. If the disk is full, make space; nothing that was acknowledged is lost.
      - alert: DunlinStreamsStopped
        expr: dunlin_jetstream_streams_stopped > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} streams on {{ $labels.instance }} were stopped by a fault"
          remedy: The log and /jsz?streams=1 say which and why.
      - alert: DunlinStreamsWithoutLeader
        expr: dunlin_jetstream_streams_without_leader > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} replicated streams have no leader and accept nothing"
          remedy: Most of their servers are away. Start them again.
      - alert: DunlinDiskNearlyFull
        expr: dunlin_jetstream_disk_free_bytes < 0.1 * (dunlin_jetstream_disk_size_bytes > 0)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk with the streams of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          remedy: Give streams limits, purge what is not needed, or enlarge the disk.
      - alert: DunlinReplicaBehind
        expr: dunlin_stream_replicas_behind > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} replicas of stream {{ $labels.stream }} are behind"
          remedy: See whether their servers run, and how busy their disks are.
      - alert: DunlinConsumerFallsBehind
        expr: dunlin_consumer_pending_messages > 1000 and deriv(dunlin_consumer_pending_messages[15m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} has {{ $value | humanize }} messages to deliver, and the number grows"
          remedy: Start more clients for it, or find out why they are slow.
