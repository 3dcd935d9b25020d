#!/usr/bin/env bash
# Writes SHA256SUMS for the files of a release. With SIGNING_KEY, a key of GnuPG, it also signs them: each rpm package inside, and each
# Debian package and SHA256SUMS by a file NAME.asc. The public key goes to signing-key.asc.
#
# Usage: tools/sign.sh FOLDER
#        tools/sign.sh --check     only checks SIGNING_KEY and MAINTAINER, before a long build
set -euo pipefail
shopt -s nullglob
. "$(dirname "$0")/lib.sh"
(($# == 1)) || die "usage: tools/sign.sh FOLDER|--check"
address='^[^<>,%[:cntrl:]]+ <[^<>@%[:space:]]+@[^<>@%[:space:]]+>$'
[[ -z ${MAINTAINER:-} || $MAINTAINER =~ $address ]] || die "MAINTAINER must have the form 'Name <user@host>'"

key=
sign() { gpg --quiet --yes --armor --local-user "$key" --detach-sign "$@"; }
if [[ -n ${SIGNING_KEY:-} ]]; then
	for tool in gpg rpmsign; do command -v $tool >/dev/null || die "SIGNING_KEY needs $tool: install the packages gnupg and rpm"; done
	# GnuPG asks for a passphrase on this terminal.
	[[ ! -t 0 ]] || export GPG_TTY=${GPG_TTY:-$(tty)}
	key=$(gpg --list-secret-keys --with-colons -- "$SIGNING_KEY" 2>/dev/null | awk -F: 'last == "sec" { print $10 } { last = $1 }') || true
	[[ $key =~ ^[0-9A-F]+$ ]] || die "SIGNING_KEY must name exactly one key of \`gpg --list-secret-keys\`"
	sign <<<trial >/dev/null || die "the key $key cannot sign"
fi
[[ $1 != --check ]] || exit 0

cd "$1"
rm -f SHA256SUMS SHA256SUMS.asc
if [[ -n $key ]]; then
	for file in ./*.rpm; do rpmsign --define "__gpg $(command -v gpg)" --define "_gpg_name $key" --addsign "$file" >/dev/null; done
	for file in ./*.deb; do sign "$file"; done
	gpg --armor --export "$key" >signing-key.asc
fi
# The signature of an rpm package changes its checksum, so this comes later.
sha256sum -- * >SHA256SUMS </dev/null
[[ -z $key ]] || sign SHA256SUMS
