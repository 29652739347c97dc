#!/bin/sh
# Installs the nightly backup on this machine, and starts its timer. Run it as root, after the package quorate
# was installed. Its files go to /etc/quorate-backup and /etc/systemd/system; see docs/run/back-up.md.
set -eu
cd "$(dirname "$0")"
etc=/etc/quorate-backup
account=quorate-backup
fail() { echo "install: $1" >&2; exit 1; }
# Prints each certificate of a file on one line.
certificates() { tr -d ' \t\r\n' < "$1" | sed 's/-----END/\n/g' | sed -n 's/.*BEGINCERTIFICATE-----//p'; }

[ "$(id -u)" = 0 ] || fail "this needs root: use sudo"
command -v quorate > /dev/null || fail "install the package quorate first"
if [ -f $etc/ca.crt ] && ! certificates ca.crt | grep -qxF -e "$(certificates $etc/ca.crt)"; then
    fail "this machine backs up a cluster with another CA; nothing was changed. To end that, delete $etc"
fi

systemd-sysusers --inline "u $account - \"nightly backup of quorate\""
# If the directory is missing later, its disk is probably not mounted, and backups should fail.
[ -e $etc ] || [ -e /backup/quorate ] || install -d --mode 700 --owner $account --group $account /backup/quorate
install -d --mode 750 --group $account $etc
install --mode 640 --group $account client.toml ca.crt backup.crt backup.key $etc
install --mode 644 quorate-backup.service quorate-backup.timer /etc/systemd/system

systemctl daemon-reload
systemctl --quiet enable --now quorate-backup.timer
echo "installed the nightly backup; try it with 'sudo systemctl start quorate-backup'"
