#!/bin/sh
# Writes the data directories of two shards with one node each to data/$1.tar.gz. See README.md.
set -eu
cd "$(dirname "$0")"
program=${PROGRAM:-$PWD/../../target/release/quorate}
archive=$PWD/data/$1.tar.gz
folder=$(mktemp -d)
cd "$folder"
pids=
trap 'kill -9 $pids 2>/dev/null; rm -rf "$folder"' EXIT
for id in 1 2; do
    "$program" serve --bootstrap --id $id --data n$id --client unix:c$id --client tcp:127.0.0.1:1739$id \
        --peer unix:p$id --peers $id=unix:p$id --snapshot-bytes 64k >out$id 2>err$id &
    pids="$pids $!"
    until grep -q ready out$id; do sleep 0.1; done
done
ask() { "$program" cli -c --connect unix:c1 "$@" >/dev/null; }
# The slots of the keys a, b and c are 15495, 3300 and 7365.
for key in a b c; do ask once "token-$key" rpush $key first second; done
"$program" shard add --force --no-balance --connect unix:c1 unix:c2
"$program" cli --connect unix:c2 flushall
"$program" shard balance --connect unix:c1
ask acl setuser reader on '>secret' '+@read' '~*'
value=$(printf '%0500d' 0)
for key in $(seq 1 200); do ask set "{a}$key" "$value"; ask set "{b}$key" "$value"; done
until [ "$(ls n1/snapshots n2/snapshots | grep -c snapshot$)" -ge 2 ]; do sleep 0.1; done
# The log has a whole move, and a plan that cannot be carried out.
second=$("$program" shard list --connect unix:c2 --json | python3 -c '
import json, sys
print(next(it["shard"] for it in json.load(sys.stdin) if not it["ranges"].startswith("0-")))')
ask publish news hello
"$program" shard move --connect unix:c1 7365 "$second"
kill -9 "${pids##* }"
ask shard.move "$second" 3300
until "$program" cli --connect unix:c1 info | grep -q 'cannot reach'; do sleep 0.1; done
kill -9 $pids 2>/dev/null || true
wait || true
tar czf "$archive" n1 n2
ls -l "$archive"
