# Provides two joined nodes and a browser for the tests of the dashboard. Sourced; ../lib.sh explains SETTINGS.
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
[[ -z ${BROKERS:-} ]] || { echo "it needs the dashboard of a node of its own"; exit 77; }
browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) || { echo "there is no browser"; exit 77; }

# browse TOPIC... : runs the steps in these files of this folder. TOPICS="a b" selects other files; ../dashboard.js has more options.
browse() {
	TOPICS=${TOPICS:-$*} TOOLS=$TARGET_DIR/pages BROWSER=$browser \
		node tests/clients/dashboard.js "$nodes/a" "$(port "$A")" "$nodes/b" "$(port "$B")"
}
