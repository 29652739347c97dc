#!/bin/sh
# Writes the data directories of a small cluster to data/$1.tar.gz. See README.md.
set -eu
cd "$(dirname "$0")"
program=${PROGRAM:-$PWD/../../target/release/quorate}
archive=$PWD/data/$1.tar.gz
folder=$(mktemp -d)
cd "$folder"
pids=
trap 'kill -9 $pids 2>/dev/null; rm -rf "$folder"' EXIT
for id in 1 2 3; do
    "$program" serve --bootstrap --id $id --data n$id --client unix:c$id --peer unix:p$id \
        --peers 1=unix:p1,2=unix:p2,3=unix:p3 --etcd unix:e$id --snapshot-bytes 64k >out$id 2>err$id &
    pids="$pids $!"
done
for id in 1 2 3; do
    until grep -q ready out$id; do sleep 0.1; done
done
ask() { "$program" cli --connect unix:c1 "$@" >/dev/null; }
ask set greeting hello
ask once token-1 incr visits
ask setbit bits 7 1
ask set far-away later PXAT 4102444800000
ask acl setuser reader on '>secret' '+@read' '~*'
ask script load "return redis.call('get', KEYS[1])"
ask function load "#!lua name=golden
redis.register_function('answer', function() return 42 end)"
ask acl setuser chooser on '>secret' '+get' '~a*' '(+set ~b*)'
ask ft.create books prefix 1 book: schema title text year numeric genre tag
ask hset book:1 title "Old memories" year 1990 genre novel
ask xadd events 1-1 kind first
ask xadd events 1-2 kind second
ask xgroup create events workers 0
ask xreadgroup group workers alice count 1 streams events '>'
ask xdel events 1-2
ask json.set document '$' '{"name": "Ada", "visits": 1, "scores": [1.50, 1e16]}'
ask once token-3 json.numincrby document '$.visits' 1
for id in 1 2; do ask xadd jobs $id kind job; done
ask xgroup create jobs workers 0
ask xreadgroup group workers alice streams jobs '>'
for id in 2 1; do ask xnack jobs workers fail ids 1 $id; done
"$program" backup --follow archive --connect unix:c2 2>err-archive &
archiver=$!
until "$program" cli --connect unix:c1 info persistence | grep -q archive_age; do sleep 0.1; done
kill $archiver
"$program" backup nightly.backup --alert-after 26h --connect unix:c2
ask acl setuser chooser resetpass '>changed'
"$program" cli --connect unix:c2 subscribe news >subscribed 2>&1 &
pids="$pids $!"
until grep -q news subscribed; do sleep 0.1; done
etcd() { curl --silent --fail --unix-socket e1 --data "$2" "localhost/v3/$1" >/dev/null; }
ask config set etcd-history-bytes-max 1
etcd kv/put '{"key": "YQ=="}'
etcd auth/role/add '{"name": "readers"}'
etcd auth/role/grant '{"name": "readers", "perm": {"key": "YQ=="}}'
value=$(printf '%0500d' 0)
for key in $(seq 1 200); do ask set "key:$key" "$value$key"; done
until ls n1/snapshots n2/snapshots n3/snapshots | grep -c snapshot$ | grep -q '[3-9]'; do sleep 0.1; done
# Through every node, because the entries of forwarded writes have a format of their own.
for id in 1 2 3; do "$program" cli --connect unix:c$id append after-snapshot "$(echo yes | cut -c $id)" >/dev/null; done
etcd auth/user/add '{"name": "patroni", "password": "secret"}'
etcd auth/user/grant '{"user": "patroni", "role": "readers"}'
ask once token-2 incr visits
ask json.arrappend document '$.scores' 3
ask eval "redis.call('set', 'receivers', redis.call('publish', 'news', 'hello'))" 0
ask zadd times 1798968599044502016 now
ask eval "redis.call('set', 'score', redis.call('zscore', 'times', 'now'))" 0
ask eval "redis.call('set', 'time', table.concat(redis.call('time'), '.'))" 0
if ask eval "redis.call('flushall') redis.call('get', ('x'):rep(70000))" 0 2>/dev/null; then exit 1; fi
kill -9 $pids
wait || true
tar czf "$archive" n1 n2 n3
ls -l "$archive"
