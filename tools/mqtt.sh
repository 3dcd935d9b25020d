# A minimal MQTT 3.1.1 client in bash, for hosts without an MQTT client. Sourced.
# The client ids, topics and payloads that it sends have up to 50 bytes.

mqtt_str() { printf '\\x00\\x%02x%s' "${#1}" "$1"; }

# mqtt_open PORT ID : connects to 127.0.0.1 and sets mqtt_fd to the file descriptor.
mqtt_open() {
	exec {mqtt_fd}<>"/dev/tcp/127.0.0.1/$1" || return 1
	printf %b "\\x10\\x$(printf %02x $((12 + ${#2})))$(mqtt_str MQTT)\\x04\\x02\\x00\\x3c$(mqtt_str "$2")" >&"$mqtt_fd"
	[[ $(mqtt_read 4 "$mqtt_fd") == 20020000 ]]
}

# mqtt_read N FD : prints N bytes as hex. Waits up to 10 s.
mqtt_read() { timeout 10 head -c "$1" <&"$2" | od -An -tx1 | tr -d ' \n'; }

# mqtt_subscribe FD FILTER : subscribes with QoS 0 and waits for the SUBACK.
mqtt_subscribe() {
	printf %b "\\x82\\x$(printf %02x $((5 + ${#2})))\\x00\\x01$(mqtt_str "$2")\\x00" >&"$1"
	[[ $(mqtt_read 5 "$1") == 9003000100 ]]
}

# mqtt_publish FD TOPIC PAYLOAD : publishes with QoS 0.
mqtt_publish() {
	printf %b "\\x30\\x$(printf %02x $((2 + ${#2} + ${#3})))$(mqtt_str "$2")$3" >&"$1"
}

# mqtt_receive FD : prints "TOPIC PAYLOAD" of the next message, which must have QoS 0.
mqtt_receive() {
	local byte=128 length=0 shift=0 topic
	[[ $(mqtt_read 1 "$1") == 3[01] ]] || return 1
	while ((byte > 127)); do
		byte=$((16#$(mqtt_read 1 "$1")))
		length=$((length + ((byte & 127) << shift))) shift=$((shift + 7))
	done
	topic=$((16#$(mqtt_read 2 "$1")))
	printf '%s %s\n' "$(timeout 10 head -c "$topic" <&"$1")" "$(timeout 10 head -c $((length - 2 - topic)) <&"$1" | tr -d '\0')"
}
