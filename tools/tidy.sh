#!/usr/bin/env bash
# Checks the layout: dependencies between crates, purity, module trees, file names, links, heads of tests, untracked files.
# Writes nothing. Prints every fault, then fails.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh
faults=0
fault() { echo "tidy: $*"; faults=$((faults + 1)); }

# Each crate, and the crates of this project that it may use. A new crate needs a line here.
arrows='
config:
mqtt: config
cluster:
consensus:
store:
model: mqtt cluster consensus config
streams: mqtt consensus config model
replica: mqtt cluster consensus config model streams
broker: mqtt cluster consensus config model streams replica
control: mqtt cluster consensus broker config
schemas: mqtt
rules: mqtt schemas
pipeline: mqtt broker
protocols: mqtt config
platform: mqtt cluster store config
net: config platform
connectors: mqtt config platform net
auth: mqtt model config platform net connectors
discovery: cluster config platform net
security: config net auth
sso: config net auth
emqx4: mqtt config auth
emqx5: mqtt broker config platform auth emqx4 rules integration
mosquitto: mqtt broker config auth emqx4
node: mqtt cluster consensus broker control store config platform net auth discovery
observe: mqtt cluster broker store config platform net auth node
integration: mqtt cluster broker schemas rules pipeline store config platform net connectors auth node
gateways: mqtt broker protocols config platform net auth node
streaming: mqtt broker config platform node observe
dashboard:
management: mqtt cluster broker config platform net auth security sso discovery emqx4 emqx5 node observe schemas rules integration protocols gateways streaming
admin: management mqtt cluster broker config platform net auth security sso discovery emqx4 emqx5 dashboard node observe schemas rules integration protocols gateways streaming
server: mqtt cluster consensus broker control store config platform net auth security discovery emqx4 emqx5 mosquitto node observe management admin integration gateways streaming
sim: mqtt cluster consensus broker control config pipeline
instruction-count: mqtt broker
bench: instruction-count mqtt cluster broker store config platform server
'
for dir in crates/*/; do
	crate=$(basename "$dir")
	row=$(grep "^$crate:" <<<"$arrows") || { fault "crate $crate has no row of arrows in tools/tidy.sh"; continue; }
	# Dev-dependencies are free: tests may use any crate.
	uses=$($CARGO tree --locked --manifest-path "$dir/Cargo.toml" -e normal,build --depth 1 --prefix none |
		sed -n '2,$s/^flockmq-\([a-z0-9-]*\) .*/\1/p' | sort -u)
	for u in $uses; do
		[[ " ${row#*:} " == *" $u "* ]] || fault "crate $crate uses $u; allowed:${row#*:}"
	done
done
for crate in mqtt cluster consensus model streams replica broker control schemas rules pipeline protocols store config sim; do
	! $CARGO tree --locked -p "flockmq-$crate" -e normal --prefix none 2>/dev/null | grep -q '^tokio v' ||
		fault "crate $crate reaches tokio"
done
! $CARGO tree --locked -p flockmq-management -e normal --depth 1 --prefix none | grep -E '^(axum|http|hyper|tower)' || fault "crate management knows HTTP"

# Pure crates use no clock, sockets, threads, files or unsafe code. A socket address is plain data. config reads files.
for crate in mqtt cluster consensus model streams replica broker control schemas rules pipeline protocols config; do
	files='|fs'
	[[ $crate == config ]] && files=
	grep -q '^#!\[forbid(unsafe_code)\]' crates/$crate/src/lib.rs || fault "crates/$crate/src/lib.rs lacks #![forbid(unsafe_code)]"
	while IFS= read -r line; do fault "not pure: $line"; done < <(
		grep -rnE "std::(net|thread$files)\b|time::(Instant|SystemTime)|Instant::now|SystemTime::now" crates/$crate/src --include='*.rs' |
			grep -vE '(^[^:]*/tests?(/|\.rs))|//|std::net::(SocketAddr|IpAddr|\{((IpAddr|Ipv[46]Addr|SocketAddr)(, )?)+\})' || true)
done

# The broker and the node treat a gateway by its properties in config, never by its name. Comments, tests and the table of alarms may name one.
while IFS= read -r line; do fault "names a gateway: $line"; done < <(
	find crates/{model,replica,broker,node}/src -name '*.rs' ! -path '*/alarms/kinds.rs' ! -name tests.rs ! -path '*/tests/*' -exec awk '
		/^mod tests \{/ { nextfile }
		{ code = tolower($0); sub(/\/\/.*/, "", code) }
		code ~ /lwm2m|stomp|coap|mqtt.?sn|(^|[^a-z0-9])sn([^a-z0-9]|$)/ { print FILENAME ":" FNR }' {} +)

# The MQTT files of a shard do not know how a session is kept (decisions/structure.md#the-shard-does-not-know-how-a-session-is-kept). Privacy hides most of these words from them, but not the
# inputs of the driver.
broker=crates/broker/src
words='[Oo]utbox|session_log|is_(connection_)?replicated|is_stored|is_kept_here|has_raft_log|awaited_changes|\w*[Dd]urability|\w*Transit'
while IFS= read -r line; do fault "this belongs in $broker/sessions: $line"; done < <(
	grep -rnwE "$words" $broker/shard.rs $broker/shard --exclude-dir=tests --exclude=tests.rs || true)
while IFS= read -r line; do fault "only sessions/calls offers methods to the shard: $line"; done < <(
	find $broker/sessions -name '*.rs' -not -path '*/calls/*' -exec awk '
		/^impl Shard / { inside = 1 } /^}/ { inside = 0 }
		inside && /pub\(crate\) fn/ && last !~ /cfg\(test\)/ { print FILENAME ":" FNR }
		{ last = $0 }' {} +)
# These limits may only fall. A new step belongs to the part of the shard whose state it changes. A function that takes the
# whole shard counts as a method.
read -r methods public < <(find $broker -name '*.rs' ! -name tests.rs ! -path '*/tests/*' -exec cat {} + | awk '
	/^impl Shard / { inside = 1 } /^}/ { inside = 0 }
	inside && /^    (pub(\([^)]*\))? )?fn / && last !~ /cfg\(test\)/ { all++; public += $1 == "pub" }
	/[a-z]: &(mut )?Shard[,)]/ { all++ }
	{ last = $0 } END { print all, public }')
((methods <= 360 && public <= 94)) || fault "Shard has $methods methods, $public of them public; the limits are 360 and 94"

# Each machine has its time constants in one file.
while IFS= read -r line; do fault "this time constant belongs in the module timing of model or consensus: $line"; done < <(
	find crates/{model,replica,broker,consensus}/src -name '*.rs' ! -name tests.rs ! -path '*/tests/*' ! -path '*/src/timing*' -exec awk '
		/^mod tests \{/ { nextfile }
		/(const|static) (([A-Z0-9_]*_)?(US|MS|SECS|SECONDS|TICKS)(_[A-Z_]*)?:|[A-Z0-9_]+: [^=]*Duration)/ { print FILENAME ":" FNR }' {} +)

# Every file of a crate is in its module tree.
while IFS= read -r f; do
	name=$(basename "$f" .rs)
	[[ $name == mod ]] && name=$(basename "$(dirname "$f")")
	case $f in
	*/src/lib.rs | */src/main.rs | */src/bin/*) continue ;;
	esac
	grep -rqE "^\s*(pub(\([a-z]+\))? )?mod $name;" "${f%%/src/*}/src" || fault "$f is in no module tree"
done < <(find crates/*/src -name '*.rs')

# A longer file has more than one task.
while IFS= read -r f; do fault "$f has more than 650 lines without its tests"; done < <(
	find src crates/*/src -name '*.rs' ! -name 'tests*.rs' ! -path '*/tests/*' -exec awk '
		/^mod tests \{/ { nextfile }
		FNR > 650 && !/^(#\[cfg\(test\)\])?$/ { print FILENAME; nextfile }' {} +)

# File names without a meaning.
while IFS= read -r f; do fault "a name that says nothing: $f"; done < <(
	git ls-files 'crates/*' | grep -E '/(common|core|utils?|helpers?|types)(\.rs|/)' || true)

# Cargo.lock is the only lock file: others name the hosts of registries.
while IFS= read -r f; do fault "a lock file: $f"; done < <(git ls-files | grep -E '(package-lock\.json|yarn\.lock|poetry\.lock)$' || true)

# The table of operator stories names each story and each page of the manual, and nothing that is gone.
table=$(sed -n '/^## Operator stories/,$p' tests/README.md)
named=$(sed -n 's/^|.*| \(`.*`\) |$/\1/p' <<<"$table" | tr -d '`,' | xargs -n 1 | sort -u)
stories=$(grep -l '^# Test: ' tests/stories/*.sh | xargs basename -s .sh | sort)
for story in $(comm -3 <(echo "$named") <(echo "$stories")); do fault "the story $story is not both in tests/README.md and in tests/stories"; done
for page in docs/guide/*.md; do
	[[ $page == *.zh.md || $table == *"$page"* ]] || fault "tests/README.md names no story for $page"
done
for link in $(grep -oE 'docs/guide/[a-z-]+\.md#[a-z0-9-]+' <<<"$table" | sort -u); do
	anchors=$(sed -n 's/^##* //p' "${link%#*}" | tr 'A-Z ' 'a-z-' | tr -cd 'a-z0-9\n-')
	grep -qxF "${link#*#}" <<<"$anchors" || fault "tests/README.md names the heading $link, which does not exist"
done

# Each line of the second tier names a test or a module, or the beginning of a test's name.
known=$(git grep -ohE '\b(fn|mod) \w+' -- '*.rs' | cut -d ' ' -f 2 | sort -u)
for name in $(sed -n '/^[^#]/ { s/::$//; s/.*:://; p }' tests/second-tier.txt); do
	[[ $'\n'$known == *$'\n'"$name"* ]] || fault "tests/second-tier.txt names $name, which does not exist"
done

# The program, the changelog and the files for containers name one version, and no earlier release has it.
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) newest=$(sed -n '/^## /{s///p;q}' CHANGELOG.md)
[[ $version == "$newest" || $version == "$newest.0" ]] || fault "Cargo.toml has version $version, but CHANGELOG.md begins with $newest"
[[ $(tools/released.sh --name).0 != "$version" ]] || fault "tools/released.sh lists $version as released: raise the version in Cargo.toml"
while IFS= read -r line; do fault "not version $version: $line"; done < <(
	grep -rnE 'flockmq:[0-9]|^(appV|v)ersion: [0-9]' deploy docs/guide | grep -vF "$version" || true)

# Of the pages for users, only the two upgrade guides name earlier releases. A number with a unit, or inside a longer one, is no release.
earlier=$(sed -n 's/^## \([0-9]*\)\./\1\\./p' CHANGELOG.md | tail -n +2 | paste -sd '|')
while IFS= read -r line; do fault "an earlier release belongs in docs/guide/upgrade.md: ${line:0:160}"; done < <(
	git grep -nP "(?<![\w.@]|upgrade-)($earlier)(\.0)?(?!\.?\d|×|( to [\d.]+)? (s|ms|µs|[kKMG]i?B|times)\b| %| 秒)" -- 'README*.md' 'docs/*.md' ':!docs/dev' ':!docs/guide/upgrade.md' ':!docs/guide/upgrade-0.6.md' || true)
(($(wc -w <docs/guarantees.md) <= 1000)) || fault "docs/guarantees.md has over 1,000 words: move details to docs/dev/promises.md"

tools/comments.sh || fault "comments open with a question word instead of their subject (listed above)"
node tools/cycles.mjs || fault "circles of imports or calls differ from their limits (listed above)"
tools/planted.sh --check || fault "the planted faults do not fit the sources (see above)"
tools/speed_plot.py check || fault "the plot of the README differs from docs/performance.md: make docs"
node tools/links.mjs || fault "links lead nowhere (listed above)"

for f in $(git ls-files '*.sh' .ci/run); do bash -n "$f" || fault "$f does not parse"; done

for f in $(grep -l '^# Test: ' tests/*/*.sh); do
	[[ $(sed -n 3p "$f") =~ ^'# Takes: '[0-9]+' s'$ ]] || fault "the third line of $f is not like \"# Takes: 40 s\""
done

while IFS= read -r f; do fault "untracked: $f (add it, or ignore it)"; done < <(git ls-files --others --exclude-standard)

((faults == 0)) || die "$faults faults"
echo "tidy: the layout holds"
