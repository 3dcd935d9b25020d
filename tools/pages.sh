#!/usr/bin/env bash
# Checks the pages of the dashboard: format, lints, types, Chinese texts, and whether the files of others are unchanged.
# The same tools check tools/cycles.mjs and tools/reports.mjs.
#
# Usage: tools/pages.sh check|fix|vendor     fix formats the files; vendor copies the libraries that package.json names
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/lib.sh

pages=$PWD/crates/dashboard
tools=$(target_dir)/pages
npm=$tools/node_modules

# Each library in pages/vendor, and its file in the package.
vendor='
preact.js htm/preact/standalone.module.js
uplot.js uplot/dist/uPlot.esm.js
uplot.css uplot/dist/uPlot.min.css
mqtt.js mqtt/dist/mqtt.esm.js
'

licences() {
	local name
	echo "The libraries in this folder are the work of others, unchanged."
	for name in htm preact uplot mqtt; do
		printf '\n==== %s\n\n' "$name"
		cat "$npm/$name"/LICENSE*
	done
}

# The libraries declare their types in packages that are outside of the repository.
types() {
	cat >"$tools/tsconfig.json" <<-E
		{
		  "extends": "$pages/tsconfig.json",
		  "include": ["$pages/pages"],
		  "exclude": ["$pages/pages/vendor/*.js"],
		  "compilerOptions": { "paths": { "*": ["./node_modules/*"] } }
		}
	E
	"$npm/.bin/tsc" -p "$tools"
}

case ${1:-} in
check)
	(cd "$pages" && "$npm/.bin/biome" ci --error-on-warnings --colors=off .)
	types
	"$npm/.bin/biome" ci --error-on-warnings --colors=off --indent-style=space --line-width=130 tools/{cycles,reports}.mjs
	"$npm/.bin/tsc" --noEmit --allowJs --strict --module nodenext --target esnext --typeRoots "$npm/@types" --types node --skipLibCheck tools/{cycles,reports}.mjs
	node tools/words.mjs
	node tools/reports.mjs
	while read -r file source; do
		[[ -z $file ]] || cmp "$pages/pages/vendor/$file" "$npm/$source" || die "pages/vendor differs from package.json: tools/pages.sh vendor"
	done <<<"$vendor"
	;;
fix) (cd "$pages" && "$npm/.bin/biome" check --write --colors=off .) ;;
vendor)
	while read -r file source; do
		[[ -z $file ]] || cp "$npm/$source" "$pages/pages/vendor/$file"
	done <<<"$vendor"
	licences >"$pages/pages/vendor/licences.txt"
	;;
*) die "usage: tools/pages.sh check|fix|vendor" ;;
esac
