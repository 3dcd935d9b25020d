# Random choices from the seed in RANDOM. A subshell gets another seed, so these functions set variables and print nothing.

coin() { ((RANDOM % 2)); }

# shuffle ARRAY
shuffle() {
	local -n list=$1
	local i j held
	for ((i = ${#list[@]} - 1; i > 0; i--)); do
		j=$((RANDOM % (i + 1)))
		held=${list[i]} list[i]=${list[j]} list[j]=$held
	done
}

# wait_ms FROM TO : sleeps for a random time.
wait_ms() {
	local ms=$(($1 + RANDOM % ($2 - $1)))
	sleep "${ms}e-3"
}
