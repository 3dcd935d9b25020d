# Measures the stages of a run. Sourced by .ci/run and tools/test.sh.

stage_times=()

# note_stage NAME START : records that a stage, which began when SECONDS was START, ends now.
note_stage() {
	local took=$((SECONDS - $2))
	stage_times+=("$(printf '%4d:%02d  %s' $((took / 60)) $((took % 60)) "$1")")
}

# stage NAME CMD... : runs a program as a stage, and returns its exit status.
stage() {
	local began=$SECONDS rc=0
	"${@:2}" || rc=$?
	note_stage "$1" "$began"
	return $rc
}

# print_stages TITLE
print_stages() {
	note_stage "in all" 0
	echo "== $1 (minutes:seconds)"
	printf '%s\n' "${stage_times[@]}"
}
