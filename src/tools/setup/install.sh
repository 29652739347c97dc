#!/bin/sh
# Installs the files of this directory in /etc/quorate, and starts the service. Run it as root, after the
# package quorate was installed. On a host that has this node already, it keeps all settings except "peers".
set -eu
cd "$(dirname "$0")"
etc=/etc/quorate
settings=$etc/quorate.toml
fail() { echo "install: $1" >&2; exit 1; }
setting() { sed -n "s/^$1 *= *//p" "$2" | tr -d '\r'; }

[ "$(id -u)" = 0 ] || fail "this needs root: use sudo"
getent group quorate > /dev/null && [ -f $settings ] || fail "install the package quorate first"
id=$(setting id quorate.toml)
old_id=$(setting id $settings | sed 's/[^0-9].*//')
if [ -e $etc/secret ] || [ -e /var/lib/quorate/identity ]; then
    cmp -s secret $etc/secret || fail "this host has a node of another cluster; 'apt purge quorate' deletes it"
fi
[ "${old_id:-$id}" = "$id" ] || fail "these files are for node $id, but this host has node $old_id"

trap 'rm -f $settings.new' EXIT
if [ -z "$old_id" ]; then
    # Settings that were added to the file of the package remain.
    { cat quorate.toml; grep -v -e '^#' -e '^data = "/var/lib/quorate"$' $settings || true; } > $settings.new
else
    awk -v line="peers = $(setting peers quorate.toml)" '/^peers *=/ { $0 = line } 1' $settings > $settings.new
fi
quorate serve --config $settings.new --check-config --peer-secret-file secret --password-file password \
    --tls-ca ca.crt --tls-cert node.crt --tls-key node.key > /dev/null || fail "nothing was changed"

install --mode 644 ca.crt node.crt admin.crt client.toml $etc
install --mode 640 --group quorate secret node.key admin.key $etc
[ -e $etc/password ] || install --mode 640 --group quorate password $etc
# A running node loads new certificates by itself.
action=start
if ! cmp -s $settings.new $settings; then
    install --mode 644 $settings.new $settings
    action=restart
fi
systemctl --quiet enable quorate
# A new node waits for the others.
systemctl --no-block $action quorate
echo "installed node $id; see 'sudo quorate status', and its log with 'journalctl -u quorate'"
