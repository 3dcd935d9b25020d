# The digests that a login key gives the users with slow hashes, and the other kinds of passwords.

# give_login_key HOST... : the nodes have the key from their next start on.
give_login_key() {
	local h
	for h; do
		(umask 077; echo "the login key of the tests, which is no secret" >"$DIR/$h/etc/login.key")
		set_key "$DIR/$h/etc/emqx.conf" node.login_key_file etc/login.key
	done
}
slow_hashes() { api "$1" "nodes/emqx@$1.emqx.io/metrics" '.data["client.auth.slow_hashes"]'; }

# `keeper` gets its digest with its password, and `chief` at a login. `go-auth` has none, and `generated` needs none.
write_digests() {
	says ok ctl s1 users add keeper secret-of-the-test
	lines user_id,password_hash 'chief,$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW' \
		'go-auth,PBKDF2$sha256$3$MDEyMzQ1Njc4OWFiY2RlZg==$p6BNsVh7s4B2CbFZYAtwjhZyDerK2a2uvUnyPdkLU/k=' >"$DIR/users.csv"
	says "Imported 2" ctl s1 users import "$DIR/users.csv" --hash bcrypt
	prints "" mqtt pub s1 -u chief -P 'U*U' -t plant/state -m on
	ctl s1 users add generated --generate | tail -n 1 >"$DIR/s1/generated-password"
}

# check_digests HOST : no user may have logged in to this node since its start.
check_digests() {
	prints "" mqtt pub "$1" -u keeper -P secret-of-the-test -t plant/state -m on
	prints "" mqtt pub "$1" -u chief -P 'U*U' -t plant/state -m on
	prints "" mqtt pub "$1" -u generated -P "$(<"$DIR/s1/generated-password")" -t plant/state -m on
	comes_to_say "Bad User Name or Password" mqtt pub "$1" -u generated -P wrong -t plant/state -m on
	prints 0 slow_hashes "$1"
	prints "" mqtt pub "$1" -u go-auth -P secret -t plant/state -m on
	comes_to 1 slow_hashes "$1"
}
