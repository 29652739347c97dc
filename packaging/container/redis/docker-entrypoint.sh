#!/bin/sh
# Runs the command of a container. One that begins with an option or a configuration is for redis-server.
set -e
case "$1" in
-* | *.conf) set -- redis-server "$@" ;;
esac

is_server() {
    [ "$1" = redis-server ] || [ "$1" = valkey-server ]
}

# The server runs as the user redis, unless the container has its own user, or may not change it.
if is_server "$1" && [ "$(id -u)" = 0 ] && su -s /bin/true redis 2> /dev/null; then
    # A file that is mounted read-only keeps its owner. If the server needs it, the server says so.
    find . ! -user redis -exec chown -h redis {} + 2> /dev/null || true
    exec su -p -s /bin/sh -c 'exec "$@"' -- redis sh "$0" "$@"
fi

if [ "$(umask)" = 0022 ]; then
    umask 0077
fi
# The image of Valkey takes further options from this variable. They may contain a password.
set -f
exec "$@" $VALKEY_EXTRA_FLAGS
