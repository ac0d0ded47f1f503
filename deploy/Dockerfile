# From the top of the repository:
#   docker build -f deploy/Dockerfile -t dunlin .
#   docker run --rm -p 4222:4222 -p 8222:8222 dunlin
# Flags come after the name of the image, and override its configuration file:
#   docker run --rm -p 4222:4222 dunlin -c /etc/dunlin/dunlin.conf -D
#
# With streams, stored in a volume:
#   docker run --rm -p 4222:4222 -v dunlin:/data dunlin -c /etc/dunlin/dunlin.conf -js
#
# "docker stop" sends TERM, which shuts the server down at once. To move its clients
# to other servers first (lame duck mode), set the signal and the time:
#   docker stop --signal SIGUSR2 -t 150 <container>
#
# For the official NATS Helm chart, build the variant that runs as root:
#   docker build -f deploy/Dockerfile --target helm -t dunlin:helm .

# The compiler runs on the platform of the build machine and cross-compiles.
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
WORKDIR /src
# Modules first: this layer is rebuilt only when they change.
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH
# git refuses to read a checkout that belongs to another user, unless it is marked as
# safe; the build takes the commit for --version from it. timetzdata includes the time
# zones in the binary, so that TZ sets the local time of the log.
RUN mkdir -p /out/bin /out/data && git config --global --add safe.directory /src \
 && CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    go build -trimpath -tags timetzdata -ldflags="-s -w" -o /out/bin/dunlin ./cmd/dunlin \
 && ln -s dunlin /out/bin/nats-server \
 && { cat LICENSE && GOOS=$TARGETOS GOARCH=$TARGETARCH deploy/licences; } > /out/copyright

FROM scratch AS server
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# The link is for hooks and scripts that run nats-server, such as the preStop hook of the Helm chart.
COPY --from=build /out/bin/ /usr/local/bin/
COPY --from=build /out/copyright /usr/share/doc/dunlin/copyright
COPY deploy/docker.conf /etc/dunlin/dunlin.conf
# A new volume gets the owner of the folder that it is mounted on.
COPY --from=build --chown=65532:65532 /out/data /data
ENV PATH=/usr/local/bin STATE_DIRECTORY=/data
# clients, monitoring
EXPOSE 4222 8222
ENTRYPOINT ["/usr/local/bin/dunlin"]
CMD ["-c", "/etc/dunlin/dunlin.conf"]

# The chart sets no fsGroup, so its volumes belong to root, as does everything that the
# image of nats-server has written there.
FROM server AS helm
USER 0:0

# The last stage is the default.
FROM server
# A number, because Kubernetes cannot check "runAsNonRoot" for a name.
USER 65532:65532
