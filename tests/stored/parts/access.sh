# Users, ACL rules, bans and the accounts of operators.

write_access() {
	says ok ctl s1 users add keeper secret-of-the-test
	says ok ctl s1 clientid add meter secret-of-the-meter
	says ok ctl s1 users add removed secret
	says ok ctl s1 users del removed
	says ok ctl s1 acl add username keeper plant/secret pub deny
	says ok ctl s1 acl add clientid meter 'plant/+/valve' pub deny
	says ok ctl s1 acl add _all 'office/#' pub deny
	says ok ctl s1 banned add clientid thief
	says ok ctl s1 banned add username guest $TEN_DAYS
	says ok ctl s1 banned add clientid forgiven $((AGE / 2))
	! is_before 0.2 || return 0
	says ok ctl s1 acl add _all 'cellar/#' pub deny qos2
	says "" ctl s1 mgmt insert monitor Monitoring
	says "" ctl s1 mgmt secret monitor secret-of-the-monitor
	says "" ctl s1 mgmt role monitor viewer
	says "" ctl s1 admins add olga secret-of-olga night-shift
}

# has_access HOST : waits until the node has the last record of `write_access`.
has_access() {
	comes_to_say forgiven ctl "$1" banned list
	is_before 0.2 || comes_to_say olga api "$1" users '.data[].username'
}

# check_access HOST : reads the lists.
check_access() {
	comes_to keeper ctl "$1" users list
	comes_to meter ctl "$1" clientid list
	comes_to "$(lines 'clientid thief' 'username guest')" sorted api "$1" banned '.data[] | "\(.as) \(.who)"'
	local rules=("Acl(\$all topic = <<\"office/#\">> action = pub access = deny)"
		"Acl(clientid = <<\"meter\">> topic = <<\"plant/+/valve\">> action = pub access = deny)"
		"Acl(username = <<\"keeper\">> topic = <<\"plant/secret\">> action = pub access = deny)")
	is_before 0.2 || rules+=("Acl(\$all topic = <<\"cellar/#\">> action = pub access = deny only = qos2)")
	comes_to "$(sorted lines "${rules[@]}")" sorted ctl "$1" acl list
	! is_before 0.2 || return 0
	comes_to "Monitoring viewer" api "$1" apps/monitor '.data | "\(.name) \(.role)"'
	comes_to night-shift api "$1" users '.data[] | select(.username == "olga") | .tags'
}

# check_logins HOST : uses the passwords, rules and bans.
check_logins() {
	local taken='PUBACK (Mid: 1, RC:16)' keeper=(-u keeper -P secret-of-the-test) meter=(-i meter -u any -P secret-of-the-meter)
	comes_to_say "$taken" mqtt pub "$1" -d "${keeper[@]}" -t plant/state -m on
	comes_to_say "Bad User Name or Password" mqtt pub "$1" -u keeper -P wrong -t plant/state -m on
	comes_to_say "Publish 1 failed: Not authorized" mqtt pub "$1" "${keeper[@]}" -t plant/secret -m on
	comes_to_say "Publish 1 failed: Not authorized" mqtt pub "$1" "${meter[@]}" -t plant/7/valve -m on
	comes_to_say Banned mqtt pub "$1" -i thief -t plant/state -m on
	comes_to_say "$taken" mqtt pub "$1" -d -i forgiven -t plant/state -m on
	! is_before 0.2 || return 0
	comes_to_say "Not authorized" mqtt pub "$1" -q 2 -t cellar/light -m on
	comes_to_say "$taken" mqtt pub "$1" -d -t cellar/light -m on
	comes_to_say '"code":0' on "$1" curl -sS -u monitor:secret-of-the-monitor 127.0.0.1:8081/api/v4/brokers
	comes_to_say '"code":0' on "$1" curl -sS -u olga:secret-of-olga 127.0.0.1:18083/api/v4/brokers
}

# An ordered ACL list, an edited ACL file, a superuser with a bcrypt hash, and bans by network and pattern.
write_acl_lists() {
	prints 0 api s1 acl_lists/username/lister .code -X PUT -d '{"rules": [
		{"topic": "hall/door", "action": "pub", "access": "allow"}, {"topic": "hall/#", "action": "pub", "access": "deny"}]}'
	prints true api s1 acl_file .data.edited -X PUT -d '{"text": "{deny, all, publish, [\"edited\"]}. {allow, all}."}'
	# The password is U*U.
	lines user_id,password_hash,salt,is_superuser 'chief,$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW,,true' >"$DIR/users.csv"
	says "Imported 1" ctl s1 users import "$DIR/users.csv" --hash bcrypt
	says ok ctl s1 users add lister secret-of-the-lister
	says ok ctl s1 banned add peerhost_net 198.51.100.0/24
	says ok ctl s1 banned add clientid_re '^test-'
}

# check_acl_lists HOST
check_acl_lists() {
	local taken='PUBACK (Mid: 1, RC:16)' lister=(-u lister -P secret-of-the-lister) topic
	comes_to_say "$taken" mqtt pub "$1" -d "${lister[@]}" -t hall/door -m on
	for topic in hall/light edited; do comes_to_say "Publish 1 failed: Not authorized" mqtt pub "$1" "${lister[@]}" -t $topic -m on; done
	comes_to_say "$taken" mqtt pub "$1" -d -u chief -P 'U*U' -t edited -m on
	comes_to_say Banned mqtt pub "$1" -i test-1 -t hall/door -m on
	comes_to_say 198.51.100.0/24 ctl "$1" banned list
}
