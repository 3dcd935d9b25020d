#!/usr/bin/env bash
# Installs the packages that a `make` target needs and this machine lacks. Installed programs are left alone.
#
# Usage: tools/setup.sh TARGET     the last lines list them
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

has_openssl() { pkg-config --exists openssl 2>/dev/null; }
# `make check` must not wait for the lock below if it lacks nothing.
[[ ${1:-} != trial ]] || ! has_openssl || set -- build

# One installation runs at a time: .ci/run has one in the background. The lock must not pass to the services that packages start.
[[ ${1:-} == build || -n ${SETUP_HAS_LOCK:-} ]] || SETUP_HAS_LOCK=1 exec flock --close tools/setup.sh tools/setup.sh "$@"

exec 3>&1 # for progress from within `quiet`

# apt_get ARGUMENT... : waits up to 20 minutes while another program has locked apt, as the updates of a new machine do. The option
# DPkg::Lock::Timeout covers only some of the locks.
apt_get() {
	local said lock told= end=$((SECONDS + 1200))
	until said=$(LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get "$@" 2>&1 3>&- </dev/null); do
		lock=$(grep -m 1 'Could not get lock' <<<"$said") && ((SECONDS < end)) || { echo "$said"; return 1; }
		[[ $told == "$lock" ]] || say "waiting for apt: ${lock#E: }" >&3
		told=$lock
		sleep 1
	done
}

# A source that is gone fails the update, although the others may have all that is needed.
apt_updated=
apt_update() {
	[[ -n $apt_updated ]] || apt_get update >&2 || say "not all package lists could be fetched; trying with those that are here"
	apt_updated=1
}

# apt NAME... : installs Debian packages, as root.
apt() {
	local p missing=()
	for p in "$@"; do dpkg -s "$p" 2>/dev/null | grep -q '^Status: install ok' || missing+=("$p"); done
	((${#missing[@]})) || return 0
	command -v apt-get >/dev/null || die "please install: ${missing[*]} (this machine has no apt-get to do it)"
	[[ $(id -u) == 0 ]] || die "please run as root, or install: apt-get install ${missing[*]}"
	say "installing ${missing[*]}"
	apt_update
	quiet "apt-get could not install ${missing[*]}" apt_get install -y --no-install-recommends "${missing[@]}"
}

# conda FOLDER PACKAGE... : installs programs that Debian lacks from conda-forge, in a folder of cargo's target directory.
conda() {
	local to
	to=$(target_dir)/$1
	shift
	[[ $(cat "$to/installed" 2>/dev/null) != "$*" ]] || return 0
	command -v micromamba >/dev/null || { say "no micromamba to install $*: their tests will be skipped"; return 0; }
	say "installing $*"
	rm -rf "$to"
	quiet "micromamba could not install $*" micromamba create -y -p "$to" --override-channels -c conda-forge "$@"
	echo "$*" >"$to/installed"
}

s3_server() { conda s3 seaweedfs=4.18; }

# Only the program is needed. The broker that the package starts would occupy port 1883.
mosquitto_broker() {
	command -v mosquitto >/dev/null && return 0
	[[ -x /usr/sbin/mosquitto ]] && return 0
	apt mosquitto
	if [[ -d /run/systemd/system ]]; then systemctl disable --now mosquitto >/dev/null 2>&1 || true; fi
}

# Some libraries are C. OpenSSL is configured by Perl, with modules that a minimal system lacks.
build() {
	command -v cc >/dev/null && command -v c++ >/dev/null && command -v make >/dev/null || apt build-essential
	perl -MFindBin -MIPC::Cmd -MTime::Piece -e 1 2>/dev/null || apt perl
}

# With the OpenSSL of the system, the first build is minutes shorter. It also works without.
system_openssl() { has_openssl || (apt libssl-dev pkg-config) 2>/dev/null || true; }

# cargo_tool NAME : installs the command `cargo NAME`.
cargo_tool() {
	cargo "$1" --version >/dev/null 2>&1 && return 0
	if command -v micromamba >/dev/null && (conda "$1" "cargo-$1"); then
		mkdir -p "${CARGO_HOME:-$HOME/.cargo}/bin"
		cp "$(target_dir)/$1/bin/cargo-$1" "${CARGO_HOME:-$HOME/.cargo}/bin/"
		cargo "$1" --version >/dev/null 2>&1 && return 0
	fi
	say "installing cargo-$1 (some minutes, once)"
	quiet "cargo could not install cargo-$1" cargo install "cargo-$1" --locked --force
}

clients() {
	command -v mosquitto_pub >/dev/null || apt mosquitto-clients
	python_with_paho >/dev/null || apt python3-paho-mqtt
	python_with_paho >/dev/null || die "no python3 with paho-mqtt, although the package is installed"
	[[ -e /usr/include/MQTTClient.h ]] || apt libpaho-mqtt-dev
	node_and_npm
	apt python3-stomp python3-paho-mqtt
	coap_clients
	npm_clients js mqtt
	npm_clients node-red node-red@5
	python_package clients/aiomqtt aiomqtt 'aiomqtt==2.*'
	npm_clients oidc oidc-provider@9
	npm_clients stompjs @stomp/stompjs@7 @stomp/tcp-wrapper@1
	npm_clients coap-node smartobject@1 coap-node@0.2.5
	python_package clients/mqtt-sn mqttsn12 mqtt-sn-12==1.0.9
}

# The libraries of examples/, and a generator of API clients. Debian's Paho for Python is too old for them, and neither Debian nor conda-forge has Paho for Java.
examples() {
	local to
	to=$(target_dir)/clients/java
	command -v openssl >/dev/null || apt openssl
	python_package clients/paho2 paho 'paho-mqtt==2.*'
	python_package clients/openapi openapi_python_client 'openapi-python-client==0.29.*'
	command -v javac >/dev/null || apt default-jdk-headless
	[[ ! -e $to/org.eclipse.paho.mqttv5.client.jar ]] || return 0
	command -v mvn >/dev/null || apt maven
	say "installing Paho for Java"
	(quiet "Maven could not install Paho for Java" mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy \
		-Dartifact=org.eclipse.paho:org.eclipse.paho.mqttv5.client:1.2.5 -Dmdep.stripVersion -DoutputDirectory="$to") ||
		say "no Paho for Java: the test of its examples will be skipped"
}

# Other implementations of Protobuf, CBOR and Sparkplug.
payloads() {
	apt protobuf-compiler libprotobuf-dev python3-protobuf python3-cbor2 python3-paho-mqtt
	node_and_npm
	npm_clients sparkplug sparkplug-client@3
}

# A TLS library of small devices, and a provider for single sign-on.
peers() {
	apt libmbedtls-dev curl jq liblemonldap-ng-portal-perl
	# Its portal needs these, and only recommends them.
	apt lib{gd-securityimage,image-magick,email-sender,io-string,crypt-openssl-bignum,mime-tools,string-random,unicode-string}-perl
}

# python_package FOLDER MODULE REQUIREMENT : installs a package into a folder of cargo's target directory.
python_package() {
	local to
	to=$(target_dir)/$1
	[[ ! -d $to/$2 ]] || return 0
	say "installing $3"
	python3 -m pip --version >/dev/null 2>&1 || apt python3-pip
	quiet "pip could not install $3" python3 -m pip install --target "$to" "$3"
}

coap_clients() {
	command -v coap-client-notls >/dev/null || apt libcoap3-bin
	python_package clients/aiocoap aiocoap 'aiocoap==0.4.*'
}

# npm_clients FOLDER PACKAGE... : installs the packages, unless the last one is there.
npm_clients() {
	local to last=${*: -1}
	to=$(target_dir)/clients/$1
	[[ ! -d $to/node_modules/${last%@[0-9]*} ]] || return 0
	say "installing ${*:2}"
	mkdir -p "$to"
	quiet "npm could not install ${*:2}" npm install --prefix "$to" --no-package-lock --no-save --no-audit --no-fund "${@:2}"
}

# Debian's Node.js is too old.
node_and_npm() {
	local version
	version=$(node --version 2>/dev/null) && version=${version#v} && ((${version%%.*} >= 26)) && command -v npm >/dev/null ||
		die "please install Node.js 26 or later, with npm"
}

# Checkers for the pages of the dashboard, and the libraries that they use.
pages() {
	node_and_npm
	local to list=crates/dashboard/package.json
	to=$(target_dir)/pages
	! cmp -s "$list" "$to/package.json" || return 0
	say "installing the packages of $list"
	mkdir -p "$to"
	quiet "npm could not install the packages of $list" npm install --prefix "$to" --no-package-lock --no-save --no-audit --no-fund \
		$(sed -n '/devDependencies/,$ s/^ *"\(.*\)": "\(.*\)".*/\1@\2/p' "$list")
	cp "$list" "$to/package.json"
}

# A browser, for the tests of the dashboard.
browser() {
	pages
	command -v chromium >/dev/null || apt chromium
	[[ -x /usr/sbin/nginx ]] || without_service nginx
	fc-list :lang=zh 2>/dev/null | grep -q . || apt fonts-noto-cjk
}

lab() {
	local c
	for c in epmd:erlang-base etcd:etcd-server etcdctl:etcd-client curl:curl jq:jq socat:socat mkfs.ext4:e2fsprogs xz:xz-utils nft:nftables iptables:iptables unshare:util-linux pgrep:procps ping:iputils-ping openssl:openssl python3:python3 mosquitto_pub:mosquitto-clients; do
		command -v "${c%%:*}" >/dev/null || apt "${c#*:}"
	done
	# Only the programs are needed, not the servers that the packages start.
	dns_server
	stop_service etcd
	command -v haproxy >/dev/null || without_service haproxy
	[[ -e /usr/lib/nginx/modules/ngx_stream_module.so ]] || without_service nginx libnginx-mod-stream
	promtool
}

postgres() { compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || without_service postgresql; }
mariadb() { [[ -x /usr/sbin/mariadbd ]] || { apt mariadb-server; stop_service mariadb; }; }

# The servers that a node connects to: databases, directories, another broker and gRPC. Tests start them themselves.
back_ends() {
	command -v redis-sentinel >/dev/null || { without_service redis-server; without_service redis-sentinel; }
	[[ -x /usr/sbin/slapd ]] || without_service slapd
	postgres
	mariadb
	[[ -x /usr/sbin/pgbouncer ]] || without_service pgbouncer
	command -v influxd >/dev/null || without_service influxdb
	command -v kcat >/dev/null || apt kcat
	command -v curl >/dev/null || apt curl
	mosquitto_broker
	# Debian's gRPC imports the last one without depending on it.
	apt python3-grpcio python3-grpc-tools python3-protobuf python3-pkg-resources
	dns_server
	conda databases mongodb=8.0 mysql-server=8.4
}

# The servers that are too large or too slow for `make test-all`.
heavy_sinks() {
	[[ -x /usr/lib/rabbitmq/bin/rabbitmq-server ]] || without_service rabbitmq-server
	[[ -x /usr/sbin/clickhouse-server ]] || without_service clickhouse-server
	apt python3-pika
	s3_server
	conda minio minio-server
	python_package chdb chdb 'chdb-core==26.*'
	debian_13 timescaledb "postgresql-17-timescaledb postgresql-17" usr/lib/postgresql/17/bin/{initdb,postgres,psql}
}

# debian_13 FOLDER PACKAGES PROGRAM... : unpacks packages of Debian 13 with their libraries into a folder of cargo's target directory,
# by an apt with a state of its own. Each program is replaced by a script that runs it with these libraries.
debian_13() {
	local to mirror name deb loader libraries own packages
	to=$(target_dir)/$1
	read -ra packages <<<"$2"
	shift 2
	[[ ! -e $to/installed ]] || return 0
	apt_update
	mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
	[[ -n $mirror ]] || { say "no mirror of Debian to install ${packages[0]}: it is left out"; return 0; }
	say "installing ${packages[0]}"
	rm -rf "$to"
	mkdir -p "$to"/apt/{lists,archives}/partial
	: >"$to/apt/status"
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$to/apt/sources.list"
	own=(-o "Dir::Etc::sourcelist=$to/apt/sources.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$to/apt/lists"
		-o "Dir::Cache=$to/apt" -o "Dir::State::status=$to/apt/status")
	quiet "apt-get could not fetch the lists of Debian 13" apt_get "${own[@]}" update
	quiet "apt-get could not download ${packages[0]}" apt_get "${own[@]}" install -y --download-only --no-install-recommends "${packages[@]}"
	for deb in "$to"/apt/archives/*.deb; do dpkg-deb -x "$deb" "$to"; done
	rm -rf "$to/apt"
	loader=$(find "$to"/usr/lib/*-linux-gnu -maxdepth 1 -name 'ld-linux*' -print -quit)
	libraries=${loader%/*}
	for name in "${@/#/$to/}"; do
		mv "$name" "$name.real"
		printf '#!/bin/sh\nexec "%s" --library-path "%s" --argv0 "$0" "$0.real" "$@"\n' "$loader" "$libraries" >"$name"
		chmod +x "$name"
	done
	: >"$to/installed"
}

# BIND for tests/lab/dns.sh, and `ip` for the network namespace that it runs in.
dns_server() {
	[[ -x /usr/sbin/named ]] || { apt bind9; stop_service named; }
	command -v dig >/dev/null || apt bind9-dnsutils
	command -v ip >/dev/null || apt iproute2
}

# promtool, in a folder of cargo's target directory. The package that has it would start a server.
promtool() {
	local to
	to=$(target_dir)/prometheus
	[[ ! -x $to/usr/bin/promtool ]] || return 0
	say "installing promtool"
	mkdir -p "$to"
	apt_update
	(cd "$to" && quiet "apt-get could not download prometheus" apt-get download prometheus)
	dpkg -x "$to"/prometheus_*.deb "$to"
	rm "$to"/prometheus_*.deb "$to/usr/bin/prometheus"
}

site() { apt mkdocs mkdocs-material; }

packages() { apt dpkg-dev rpm; }

# Tools that build and try packages, images and charts.
install() {
	packages
	apt gnupg gpgv lintian mmdebstrap systemd-container
	command -v buildah >/dev/null || apt buildah
	[[ -x /usr/bin/curl ]] || apt curl
	command -v docker-compose >/dev/null || apt docker-compose python3-yaml
	# A database of EMQ X 4.4.
	apt erlang-mnesia erlang-crypto
	mosquitto_broker
	kubernetes
}

# Helm, kubectl and the schemas of the Kubernetes API, in a folder of cargo's target directory.
kubernetes() {
	conda kubernetes kubernetes-helm=4 kubernetes-client=1.34
	python_package kubernetes/python kubernetes_validate kubernetes-validate
}

# Docker, Podman and the programs of a Kubernetes. The tests start their own daemons, and leave those of this machine alone.
containers() {
	command -v containerd >/dev/null || without_service containerd runc
	command -v dockerd >/dev/null || { SERVICE=docker without_service docker.io; stop_service docker.socket; }
	apt podman runc buildah containernetworking-plugins catatonit busybox-static conntrack iproute2 iptables procps curl jq mosquitto-clients
	coap_clients
	conda containers kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm=4 etcd coredns docker-compose
	[[ $(id -u) != 0 ]] || apt_update
}

# without_service NAME PACKAGE... : installs a package of that name, and others, without starting its service, which is NAME or $SERVICE.
without_service() {
	local systemd= service=${SERVICE:-$1}
	[[ ! -d /run/systemd/system ]] || systemd=1
	[[ -z $systemd ]] || systemctl mask --runtime --quiet "$service"
	apt "$@"
	[[ -z $systemd ]] || systemctl unmask --runtime --quiet "$service"
	stop_service "$service"
}

# stop_service NAME : stops and disables the service that a package has just started.
stop_service() {
	if [[ -d /run/systemd/system ]]; then systemctl disable --now "$1" >/dev/null 2>&1 || true; fi
}

build
case ${1:-} in
build) ;;
unsafe | guard) command -v valgrind >/dev/null || apt valgrind ;;
trial | fuzz) system_openssl ;;
first)
	system_openssl
	for c in openssl:openssl pkill:procps xz:xz-utils; do command -v "${c%%:*}" >/dev/null || apt "${c#*:}"; done
	;;
sample) clients; browser; lab; postgres ;;
check) cargo_tool deny; cargo_tool machete; pages; site; apt pyflakes3 ;;
site) site ;;
rust | servers | sinks)
	command -v openssl >/dev/null || apt openssl
	command -v python3 >/dev/null || apt python3
	[[ -x /usr/sbin/nginx ]] || without_service nginx
	back_ends
	[[ $1 != sinks ]] || heavy_sinks
	;;
clients) clients; examples; payloads; peers; browser; site; postgres ;;
lab | stored) lab ;;
stories) lab; postgres; payloads; s3_server ;;
chaos | soak) lab; postgres ;;
upgrade) lab; postgres; coap_clients ;;
packages) packages ;;
image)
	apt buildah curl
	# The image gets the newest packages, and old ones cannot be fetched.
	[[ $(id -u) != 0 ]] || apt_update
	;;
bench)
	postgres
	command -v ss >/dev/null || apt iproute2
	command -v haproxy >/dev/null || without_service haproxy
	mosquitto_broker
	command -v valgrind >/dev/null || apt valgrind
	[[ -x /usr/sbin/nginx ]] || without_service nginx
	debian_13 nats nats-server usr/sbin/nats-server
	;;
install) lab; install ;;
containers) containers ;;
scripts) clients; examples; payloads; peers; browser; site; lab; install; postgres; s3_server ;;
test | groups) clients; examples; payloads; peers; browser; site; lab; install; back_ends; s3_server ;;
*) die "there is no target or area \"${1:-}\"; the areas of make test-all are: rust servers install stored clients lab stories scripts upgrade containers sample groups sinks unsafe" ;;
esac
