#!/bin/sh
# Installs what the Node and C smoke tests need, mosquitto, the browser for the tests of the
# dashboard, and for those of deploy/ a Kubernetes API server and Prometheus. It
# says which can run: their names on standard output, why one cannot on standard
# error. All are optional: what is missing makes its test skip.
#
#	setup.sh              install what is missing, as far as that is possible
#	setup.sh --missing    install nothing, and only say what cannot run
#
# With "clients" as the last argument, it only looks at the Node and C clients and mosquitto.
set -u
cd "$(dirname "$0")" || exit 1
[ "${1-}" = --missing ] && look=1 && shift || look=
[ "${1-}" = clients ] && all= || all=1

has_node() { command -v node >/dev/null && [ -d clients/node/node_modules/@nats-io/obj ]; }
current_node() { (cd clients/node && npm ls >/dev/null 2>&1); }
has_c() { command -v cc >/dev/null && echo '#include <nats/nats.h>' | cc -E - >/dev/null 2>&1; }

# Programs that are not installed for the whole machine; target.Program finds them.
programs=${CONFORMANCE_CACHE:-${XDG_CACHE_HOME:-${HOME-}/.cache}/dunlin-conformance}/programs
PATH=$programs/kubernetes/bin:$programs/promtool/bin:$programs/mosquitto/bin:$PATH
has_kubernetes() { command -v etcd && command -v kube-apiserver && command -v kube-controller-manager && command -v kubectl && command -v prometheus; }
has_promtool() { command -v promtool; }
has_mosquitto() { mosquitto -h 2>/dev/null | grep -q "^mosquitto version"; }

has_browser() { command -v chromium || command -v chromium-browser || command -v google-chrome; }

# update has apt-get learn of Debian's packages, if this is one and the user may do that.
update() {
	command -v apt-get >/dev/null && [ "$(id -u)" = 0 ] || return
	timeout 120 apt-get update -qq -o Acquire::Retries=0 -o Acquire::http::Timeout=20
}

install() {
	update &&
		DEBIAN_FRONTEND=noninteractive timeout 240 apt-get install -y -qq -o Acquire::Retries=0 "$@"
}

install_kubernetes() {
	command -v micromamba >/dev/null &&
		timeout 300 micromamba create -y -q -p "$programs/kubernetes" -c conda-forge kubernetes-server=1.34 kubernetes-client=1.34 etcd prometheus
}

# The package that has promtool would start a service if it were installed.
install_promtool() (
	update && mkdir -p "$programs/promtool/bin" && cd "$programs/promtool/bin" || return
	timeout 240 apt-get download -qq -o Acquire::Retries=0 prometheus && dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x --strip-components=3 ./usr/bin/promtool
	rm -f prometheus_*.deb
)

# So would that of mosquitto. Only the libraries that it needs are installed.
install_mosquitto() (
	update && mkdir -p "$programs/mosquitto/bin" && cd "$programs/mosquitto/bin" || return
	timeout 240 apt-get download -qq -o Acquire::Retries=0 mosquitto &&
		DEBIAN_FRONTEND=noninteractive timeout 240 apt-get satisfy -y -qq -o Acquire::Retries=0 "$(dpkg-deb -f mosquitto_*.deb Depends)" &&
		dpkg-deb --fsys-tarfile mosquitto_*.deb | tar -x --strip-components=3 ./usr/sbin/mosquitto
	rm -f mosquitto_*.deb
)

if [ -z "$look" ]; then
	if command -v npm >/dev/null && ! current_node; then
		(cd clients/node && timeout 180 npm ci --no-audit --no-fund --fetch-retries 1 --fetch-timeout 30000) >&2
	fi
	has_c || install gcc libc6-dev libnats-dev >&2
	has_mosquitto || install_mosquitto >&2
fi
if [ -z "$look" ] && [ -n "$all" ]; then
	has_browser >/dev/null || install chromium >&2
	has_kubernetes >/dev/null || install_kubernetes >&2
	has_promtool >/dev/null || install_promtool >&2
fi

runs=
# What is half installed counts as missing.
if has_node && current_node; then
	runs=node
else
	echo "not run: the Node client (it takes node and npm, and make -C conformance setup)" >&2
fi
if has_c; then
	runs="$runs c"
else
	echo "not run: the C client (it takes cc and libnats-dev; make -C conformance setup installs them on Debian, as root)" >&2
fi
if has_mosquitto; then
	runs="$runs mosquitto"
else
	echo "not run: the comparison with mosquitto (make -C conformance setup installs it on Debian, as root)" >&2
fi
if has_kubernetes >/dev/null && has_promtool >/dev/null; then
	runs="$runs deploy"
elif [ -n "$all" ]; then
	echo "not all run: tests of deploy/ (they take etcd, kube-apiserver, kube-controller-manager, kubectl, prometheus and promtool; make -C conformance setup installs them on Debian where there is micromamba, as root)" >&2
fi
[ -z "$all" ] || has_browser >/dev/null || echo "not run: the dashboard in a browser (it takes Chromium; make -C conformance setup installs it on Debian, as root)" >&2
[ -n "$look" ] || echo "${runs# }"
