# Retained and delayed messages.

write_retained() {
	mqtt pub s1 -r -t kept/first -m old
	mqtt pub s1 -r -t kept/first -m one
	mqtt pub s1 -r -t kept/deleted -m gone
	mqtt pub s1 -r -t kept/deleted -n
	mqtt pub s1 -r -t kept/expired -m gone -D publish message-expiry-interval $((AGE / 2))
	mqtt pub s1 -r -t kept/second -m two -q 2 -D publish message-expiry-interval $TEN_DAYS -D publish content-type text/plain \
		-D publish user-property unit bar
}

# check_retained HOST
check_retained() {
	comes_to "$(lines 'kept/first 1 one  ' 'kept/second 2 two text/plain unit:bar')" sorted mqtt sub "$1" -q 2 -t 'kept/#' -F '%t %q %p %C %P' -C 2 -W 5
	comes_to "$(lines kept/first kept/second)" sorted kept_topics "$1"
}
kept_topics() { ctl "$1" retainer topics | grep ^kept/; }

# The first message is due when the data is opened. It is retained, so that a test may come late.
write_delayed() {
	mqtt pub s1 -r -t "\$delayed/$((AGE / 2))/late/due" -m due
	mqtt pub s1 -t "\$delayed/$TEN_DAYS/late/waiting" -m waiting
}

check_delayed() {
	comes_to "late/due due" mqtt sub s1 -t 'late/#' -v -C 1 -W 5
	comes_to "late/waiting 1" api s1 delayed '.data[] | "\(.topic) \(.qos)"'
}
