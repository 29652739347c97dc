#!/bin/sh
# Writes the directories with which build 4b2a43a5 cannot start in 100 MB. Usage: make-unstartable.sh PROGRAM
set -eu
program=$(realpath "$1")
data=$(realpath "$(dirname "$0")/data")
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
ask() { "$program" cli --connect unix:c1 "$@" >/dev/null; }
serve() {
    ulimit -c 0
    [ "$name" = unions ] || ulimit -d 100000
    exec "$program" serve --id 1 --data n1 --client unix:c1 --peers 1=unix:p1 --io-threads 0 "$@"
}
for name in deep-script large-transaction unions; do
    serve --bootstrap &
    until ask set before yes 2>/dev/null; do sleep 0.1; done
    ask incr runs
    case $name in
    deep-script)
        ask eval "local s='a' for i=1,190 do s='('..s..')'..('()'):rep(i) end return type(loadstring('return '..s))" 0 || true ;;
    large-transaction)
        { echo multi; seq -f 'setbit day%g 500000000 1' 30; echo exec; } | ask || true ;;
    unions)
        ask eval "for i = 1, 1000 do redis.call('zadd', i > 500 and 'a' or 'b', i, i .. ('x'):rep(1000)) end" 0
        for _ in $(seq 100); do ask zunionstore board 2 a b; done
        ask set after yes
        kill -9 $! ;;
    esac
    wait || true
    tar czf "$data/4b2a43a5-$name.tar.gz" n1
    rm -r n1
done
