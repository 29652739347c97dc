#!/bin/sh
# Installs the files of this directory in /etc/quorate, and starts the service. Run it as root, after the
# package quorate was installed. On a host that has this node already, it keeps all settings except "peers".
set -eu
cd "$(dirname "$0")"
etc=/etc/quorate
settings=$etc/quorate.toml
fail() { echo "install: $1" >&2; exit 1; }
setting() { sed -n "s/^$1 *= *//p" "$2" | tr -d '\r'; }
lines() { tr '\r' '\n' < "$1" | grep -av '^[[:space:]]*$'; }
# Whether a node with the first file of secrets accepts a node with the second one.
accepts() {
    [ -f "$1" ] && [ -f "$2" ] && { lines "$2" | head -n 1; lines "$1"; } |
        awk 'NR == 1 { used = $0 "" } NR > 1 && $0 == used { found = 1 } END { exit !found }'
}

[ "$(id -u)" = 0 ] || fail "this needs root: use sudo"
getent group quorate > /dev/null && [ -f $settings ] || fail "install the package quorate first"
id=$(setting id quorate.toml)
# The machine of a learner gets neither the password nor the certificate of the user 'default'.
is_learner() { [ ! -e password ] && grep -q '^join *= *true' quorate.toml; }
old_id=$(setting id $settings | sed 's/[^0-9].*//')
if [ -e $etc/secret ] || [ -e /var/lib/quorate/identity ]; then
    if ! { accepts secret $etc/secret && accepts $etc/secret secret; }; then
        [ -f $etc/ca.crt ] && ! lines $etc/ca.crt | grep -qvxFf - ca.crt ||
            fail "this host has a node of another cluster, with another CA and secret; nothing was changed"
        fail "the secret of this host does not fit that in these files; nothing was changed.
If the other hosts accept this node, copy $etc/secret to the directory of 'quorate setup', and run that again.
If this host has missed a change of the secret, run: cp '$PWD/secret' $etc && systemctl restart quorate"
    fi
    # These files must not bring back a CA that was replaced on the hosts.
    if [ -f $etc/ca.crt ]; then
        trusted=$(tr -d ' \t\r\n' < $etc/ca.crt)
        for line in $(lines ca.crt | sed -n '/-----BEGIN/,/-----END/{/-----/!p;}'); do
            case $trusted in *"$line"*) ;; *) fail "this host does not trust the CA of these files; nothing was changed.
If it should, first add ca.crt to $etc/ca.crt on all hosts" ;; esac
        done
    fi
fi
[ "${old_id:-$id}" = "$id" ] || fail "these files are for node $id, but this host has node $old_id"

trap 'rm -f $settings.new' EXIT
if [ -z "$old_id" ]; then
    # Settings that were added to the file of the package remain.
    { cat quorate.toml; grep -v -e '^#' -e '^data = "/var/lib/quorate"$' $settings || true; } > $settings.new
else
    awk -v line="peers = $(setting peers quorate.toml)" '/^peers *=/ { $0 = line } 1' $settings > $settings.new
fi
is_learner && set -- || set -- --password-file password
quorate serve --config $settings.new --check-config --peer-secret-file secret "$@" \
    --tls-ca ca.crt --tls-cert node.crt --tls-key node.key > /dev/null || fail "nothing was changed"

# A running node loads new certificates by itself.
action=start
cmp -s secret $etc/secret || action=restart
install --mode 644 ca.crt node.crt client.toml $etc
install --mode 640 --group quorate secret node.key $etc
if ! is_learner; then
    install --mode 644 admin.crt $etc
    install --mode 640 --group quorate admin.key $etc
    # A password that was set by hand remains.
    if [ ! -e $etc/password ] || grep -qxF "$(sha256sum < $etc/password | cut -c -64)" old-passwords; then
        install --mode 640 --group quorate password $etc
    elif ! cmp -s password $etc/password; then
        echo "install: $etc/password is not from these files, and remains" >&2
    fi
fi
if ! cmp -s $settings.new $settings; then
    install --mode 644 $settings.new $settings
    action=restart
fi
systemctl --quiet enable quorate
# A new node waits for the others.
systemctl --no-block $action quorate
if is_learner; then
    echo "installed learner $id; it serves after 'quorate member add'. See its log with 'journalctl -u quorate'"
else
    echo "installed node $id; see 'sudo quorate status', and its log with 'journalctl -u quorate'"
fi
