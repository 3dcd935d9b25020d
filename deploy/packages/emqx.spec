# tools/packages.sh sets `version`, and `tree`: the directory with the files of the package.
Name: emqx
# EMQ X 4.4, whose place this package takes, has a higher version.
Epoch: 1
Version: %{version}
Release: 1
Summary: MQTT broker that runs as a cluster
License: Apache-2.0
Requires(pre): /usr/sbin/useradd, /usr/sbin/groupadd
Conflicts: emqx-edge, emqx-ee, emqx-enterprise

# The files are ready as they are.
%define __os_install_post %{nil}
%define _build_id_links none

%description
FlockMQ is a broker for MQTT 3.1, 3.1.1 and 5.0 that runs as a cluster. It is
operated like EMQ X 4.4, with the same commands, settings and ports.

%install
cp -R %{tree}/. %{buildroot}

%files
/usr/bin/*
/usr/lib/emqx
/usr/lib/systemd/system/emqx.service
/usr/share/bash-completion/completions/flockmq
/usr/share/zsh/site-functions/_flockmq
/usr/share/fish/vendor_completions.d/flockmq.fish
%doc /usr/share/doc/emqx
%doc /usr/share/man/man1/*
%dir %attr(750, root, emqx) /etc/emqx
%dir /etc/emqx/plugins
%attr(640, root, emqx) %config(noreplace) /etc/emqx/*.conf
%attr(640, root, emqx) %config(noreplace) /etc/emqx/plugins/*.conf
%dir %attr(750, emqx, emqx) /var/lib/emqx
%dir %attr(750, emqx, emqx) /var/log/emqx
# Files of the package of EMQ X 4.4 that the node goes on using. rpm would remove or rename them otherwise.
%ghost %config(noreplace) /etc/emqx/psk.txt
%ghost %config(noreplace) /etc/emqx/certs/cacert.pem
%ghost %config(noreplace) /etc/emqx/certs/cert.pem
%ghost %config(noreplace) /etc/emqx/certs/client-cert.pem
%ghost %config(noreplace) /etc/emqx/certs/client-key.pem
%ghost %config(noreplace) /etc/emqx/certs/key.pem
%ghost %config(noreplace) /var/lib/emqx/loaded_modules
%ghost %config(noreplace) /var/lib/emqx/loaded_plugins

%pre
getent group emqx >/dev/null || groupadd -r emqx
getent passwd emqx >/dev/null || useradd -r -g emqx -d /var/lib/emqx -s /sbin/nologin -c "MQTT broker" emqx
if [ -d /usr/lib/emqx/releases ]; then
	# This is EMQ X 4.4, and only its own programs can stop its node. The export is a copy in case its database is damaged.
	emqx_ctl data export || :
	# As shipped, it has retained messages in memory only. A reload with this setting writes them to disk.
	if grep -q 'emqx_retainer, *true' /var/lib/emqx/loaded_plugins; then
		sed -i 's/^retainer.storage_type *= *ram/retainer.storage_type = disc/' /etc/emqx/plugins/emqx_retainer.conf || :
		emqx_ctl plugins reload emqx_retainer || :
	fi
	emqx stop || :
	# Its files go after this package is installed. rpm keeps a directory with a file that it does not know.
	touch /usr/lib/emqx/releases/replaced
fi

%post
# If root starts the node, it runs as the owner of this file.
[ -e /var/lib/emqx/lock ] || install -o emqx -g emqx -m 640 /dev/null /var/lib/emqx/lock
if [ $1 = 1 ]; then
	systemctl --no-reload preset emqx.service >/dev/null 2>&1 || :
	touch /usr/lib/emqx/first-start
fi

%triggerun -- emqx < 1:0.7
echo 'Stricter defaults can refuse clients now. /usr/share/doc/emqx/upgrade-0.6.md.gz has a step for each.'

%posttrans
if [ -d /usr/lib/emqx/releases ]; then
	rm -rf /usr/lib/emqx/erts-* /usr/lib/emqx/lib /usr/lib/emqx/releases
	emqx import-4.4 --yes || :
	touch /usr/lib/emqx/first-start
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || :
	if [ -e /usr/lib/emqx/first-start ] && systemctl --quiet is-enabled emqx.service; then
		systemctl restart emqx.service || :
	else
		# An upgrade restarts a node that runs, and leaves a stopped one alone.
		systemctl try-restart emqx.service || :
	fi
fi
rm -f /usr/lib/emqx/first-start

%preun
if [ $1 = 0 ]; then
	systemctl --no-reload disable --now emqx.service >/dev/null 2>&1 || :
	/usr/lib/emqx/bin/emqx stop >/dev/null 2>&1 || :
fi
