#!/usr/bin/env bash
# Test: single sign-on at LemonLDAP::NG, with its shipped settings and demonstration accounts, and one registered application.
# Takes: 20 s
set -euo pipefail
portal=/usr/share/lemonldap-ng/portal/htdocs/index.psgi shipped=/var/lib/lemonldap-ng/conf/lmConf-1.json
[[ -r $portal && -r $shipped ]] || { echo "there is no LemonLDAP::NG, or its settings are not readable"; exit 77; }
NODE_COUNT=1
. "$(dirname "$0")/lib.sh"
dashboard=http://127.0.0.1:$(($(port "$A") + 7)) issuer=http://127.0.0.1:$(($(port "$A") + 8)) own=$nodes/lemonldap
secret='a+b/c= d'

mkdir -p "$own"/{conf,cache,notifications,sessions/lock,psessions/lock}
openssl genrsa -out "$own/key.pem" 2048
sed "s|/var/lib/lemonldap-ng|$own|" /etc/lemonldap-ng/lemonldap-ng.ini >"$own/ini"
sed "s|/var/lib/lemonldap-ng|$own|" "$shipped" | jq --arg issuer "$issuer" --arg back "$dashboard/" --arg secret "$secret" \
	--rawfile key "$own/key.pem" --arg public "$(openssl rsa -in "$own/key.pem" -pubout 2>/dev/null)" '. + {
	portal: ($issuer + "/"), domain: "127.0.0.1", issuerDBOpenIDConnectActivation: 1, oidcServiceMetaDataIssuer: $issuer,
	oidcServicePrivateKeySig: $key, oidcServicePublicKeySig: $public, oidcServiceKeyIdSig: "first",
	oidcRPMetaDataExportedVars: {mq: {email: "mail", name: "cn", groups: "groups"}},
	oidcRPMetaDataOptions: {mq: {
		oidcRPMetaDataOptionsClientID: "mq", oidcRPMetaDataOptionsClientSecret: $secret, oidcRPMetaDataOptionsRedirectUris: $back,
		oidcRPMetaDataOptionsIDTokenSignAlg: "RS256", oidcRPMetaDataOptionsBypassConsent: 1}}}' >"$own/conf/lmConf-1.json"
LLNG_DEFAULTCONFFILE=$own/ini setpriv --pdeathsig TERM plackup -E deployment --listen "${issuer#http://}" "$portal" &
until_ok 30 curl -fso /dev/null "$issuer/.well-known/openid-configuration"

"$nodes/a/bin/emqx_ctl" conf set dashboard.sso.{enable=on,issuer="$issuer",client_id=mq,client_secret="$secret"} \
	dashboard.sso.{redirect_url="$dashboard/",administrators=timelords,viewers=earthlings}

# log_in USER : does what a browser does, and prints the answer of the node. The password is the name.
log_in() {
	local browser=(curl -sS -b "$own/$1" -c "$own/$1" -H 'Accept: text/html') url token back
	url=$("${browser[@]}" -X POST --json '{}' "$dashboard/api/v4/sso/login" | jq -er .data.url)
	token=$("${browser[@]}" "$url" | sed -n 's/.*name="token" value="\([^"]*\)".*/\1/p')
	back=$("${browser[@]}" -o /dev/null -w '%{redirect_url}' -d "user=$1&password=$1&token=$token" "$url")
	jq -Rc 'split("?")[1] | split("&") | map(split("=") | {(.[0]): .[1]}) | add | {code, state}' <<<"$back" |
		"${browser[@]}" --json @- "$dashboard/api/v4/sso/callback"
}

for person in dwho:administrator rtyler:viewer; do
	said=$(log_in "${person%:*}")
	[[ $(jq -r .data.role <<<"$said") == "${person#*:}" ]] || die "$person: $said"
	echo "ok: $said"
done
"$nodes/a/bin/emqx_ctl" conf set dashboard.sso.viewers=nobody
said=$(log_in msmith)
[[ $said == *sso_no_access* ]] || die "a person without a role: $said"
echo "ok: a person without a role is refused"
