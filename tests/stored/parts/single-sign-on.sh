# The settings of single sign-on, with their secret. A node keeps the sessions of people only in its memory.

# provider HOST : starts the identity provider on that host, as only a local one may use plain HTTP.
provider() {
	$NET spawn "$1" provider python3 tests/stored/provider.py
	until_ok 30 on "$1" curl -fsS 127.0.0.1:9000/keys
}

write_single_sign_on() {
	says "" ctl s1 conf set dashboard.sso.{enable=on,issuer=http://127.0.0.1:9000,client_id=mq,client_secret=secret-of-the-client} \
		dashboard.sso.{redirect_url=http://127.0.0.1:18083/,name_claim=sub,viewers=staff,tenant_claim=customer,platform_value=@platform}
}

# browse HOST PATH OPTION... : a request of one browser.
browse() { on "$1" curl -sS -b "$DIR/cookies" -c "$DIR/cookies" "http://127.0.0.1:18083/api/v4/$2" "${@:3}"; }

# sign_on HOST NAME CUSTOMER : prints the answer to the login of a person of the staff. The host needs a provider.
sign_on() {
	local url nonce state
	url=$(browse "$1" sso/login -d '' | jq -er .data.url) || return 1
	nonce=$(grep -oP '[?&]nonce=\K[^&]+' <<<"$url") state=$(grep -oP '[?&]state=\K[^&]+' <<<"$url")
	browse "$1" sso/callback -H 'x-requested-with: test' -d "$(jq -n --arg sub "$2" --arg customer "$3" --arg nonce "$nonce" --arg state "$state" \
		'{$state, code: {$sub, $customer, $nonce, groups: "staff"} | tojson | @base64}')"
}

# check_single_sign_on HOST
check_single_sign_on() {
	provider "$1"
	comes_to_say '"username":"sso:ann","role":"viewer","tenant":"acme"' sign_on "$1" ann acme
	says '"who":"stolen"' browse "$1" banned
	$NET stop "$1" provider
}
