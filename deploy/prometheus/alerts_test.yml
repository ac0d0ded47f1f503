# Tests of the alert rules: promtool test rules alerts_test.yml
#
# In each pair of series, server "a" stays healthy and server "b" gets into trouble after an hour.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      # "c" stops answering. "other" is not a Dunlin server.
      - { series: 'up{job="dunlin", instance="a"}', values: 1+0x90 }
      - { series: 'up{job="dunlin", instance="c"}', values: 1+0x60 0+0x29 }
      - { series: 'up{job="other", instance="d"}', values: 0+0x90 }
      - { series: 'dunlin_start_time_seconds{job="dunlin", instance="a"}', values: 1+0x90 }
      - { series: 'dunlin_start_time_seconds{job="dunlin", instance="b"}', values: 1+0x90 }
      - { series: 'dunlin_start_time_seconds{job="dunlin", instance="c"}', values: 1+0x60 }

      - { series: 'dunlin_remotes{job="dunlin", instance="a"}', values: 2+0x90 }
      - { series: 'dunlin_remotes{job="dunlin", instance="b"}', values: 2+0x60 1+0x29 }

      - { series: 'dunlin_panics_total{job="dunlin", instance="a", scope="stream"}', values: 1+0x90 }
      - { series: 'dunlin_panics_total{job="dunlin", instance="b", scope="stream"}', values: 0+0x60 1+0x29 }

      - { series: 'dunlin_slow_consumers_total{job="dunlin", instance="a", kind="client"}', values: 5+0x90 }
      - { series: 'dunlin_slow_consumers_total{job="dunlin", instance="b", kind="client"}', values: 0+0x60 1+0x29 }

      - { series: 'dunlin_max_connections{job="dunlin", instance="a"}', values: 0+0x90 } # no limit
      - { series: 'dunlin_connections{job="dunlin", instance="a"}', values: 950+0x90 }
      - { series: 'dunlin_max_connections{job="dunlin", instance="b"}', values: 1000+0x90 }
      - { series: 'dunlin_connections{job="dunlin", instance="b"}', values: 900+0x60 901+0x29 }

      - { series: 'process_max_fds{job="other", instance="d"}', values: 1000+0x90 }
      - { series: 'process_open_fds{job="other", instance="d"}', values: 1000+0x90 }
      - { series: 'process_max_fds{job="dunlin", instance="b"}', values: 1000+0x90 }
      - { series: 'process_open_fds{job="dunlin", instance="b"}', values: 800+0x60 801+0x29 }

      # Time begins at 0, so the certificate of "b" expires 14 days and 61 minutes after the start.
      - { series: 'dunlin_tls_certificate_not_after_seconds{job="dunlin", instance="a"}', values: 9999999+0x90 }
      - { series: 'dunlin_tls_certificate_not_after_seconds{job="dunlin", instance="b"}', values: 1213259+0x90 }

      - { series: 'dunlin_leafnode_hub_up{job="dunlin", instance="a", hub="h"}', values: 1+0x90 }
      - { series: 'dunlin_leafnode_hub_up{job="dunlin", instance="b", hub="h"}', values: 1+0x60 0+0x29 }

      - { series: 'dunlin_jetstream_refusing{job="dunlin", instance="a"}', values: 0+0x90 }
      - { series: 'dunlin_jetstream_refusing{job="dunlin", instance="b"}', values: 0+0x60 1+0x29 }
      - { series: 'dunlin_jetstream_streams_stopped{job="dunlin", instance="a"}', values: 0+0x90 }
      - { series: 'dunlin_jetstream_streams_stopped{job="dunlin", instance="b"}', values: 0+0x60 1+0x29 }
      - { series: 'dunlin_jetstream_streams_without_leader{job="dunlin", instance="a"}', values: 0+0x90 }
      - { series: 'dunlin_jetstream_streams_without_leader{job="dunlin", instance="b"}', values: 0+0x60 1+0x29 }

      - { series: 'dunlin_jetstream_disk_size_bytes{job="dunlin", instance="a"}', values: 0+0x90 } # not known
      - { series: 'dunlin_jetstream_disk_free_bytes{job="dunlin", instance="a"}', values: 0+0x90 }
      - { series: 'dunlin_jetstream_disk_size_bytes{job="dunlin", instance="b"}', values: 1000+0x90 }
      - { series: 'dunlin_jetstream_disk_free_bytes{job="dunlin", instance="b"}', values: 100+0x60 99+0x29 }

      - { series: 'dunlin_stream_replicas_behind{job="dunlin", instance="a", stream="S"}', values: 0+0x90 }
      - { series: 'dunlin_stream_replicas_behind{job="dunlin", instance="b", stream="S"}', values: 0+0x60 1+0x29 }

      # The consumer on "a" works through what has piled up.
      - { series: 'dunlin_consumer_pending_messages{job="dunlin", instance="a", consumer="c"}', values: 9000-50x90 }
      - { series: 'dunlin_consumer_pending_messages{job="dunlin", instance="b", consumer="c"}', values: 0+0x60 2000+10x29 }

    promql_expr_test:
      - { eval_time: 60m, expr: 'ALERTS{alertstate="firing"}' }
      # These do not wait for the trouble to last.
      - eval_time: 61m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { value: 1, labels: '{alertname="DunlinCertificateExpires", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinInternalError", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinSlowConsumers", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinStreamsRefuseMessages", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinStreamsStopped", instance="b"}' }
      - eval_time: 90m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - { value: 1, labels: '{alertname="DunlinServerDown", instance="c"}' }
          - { value: 1, labels: '{alertname="DunlinServerLostOthers", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinInternalError", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinConnectionsNearLimit", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinFilesNearLimit", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinCertificateExpires", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinHubUnreachable", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinStreamsRefuseMessages", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinStreamsStopped", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinStreamsWithoutLeader", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinDiskNearlyFull", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinReplicaBehind", instance="b"}' }
          - { value: 1, labels: '{alertname="DunlinConsumerFallsBehind", instance="b"}' }
