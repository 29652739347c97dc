#!/bin/sh
# Usage: build.sh [x86_64|aarch64 [PROFILE]]
#
# Builds the packages for Linux in target/package. For another processor than this machine's, the folder is
# target/package-ARCHITECTURE, and `./run.py package --target` installs the tools.
#
#   quorate-VERSION-ARCHITECTURE-linux.tar.gz   a static program for every Linux, with its documentation
#   quorate_VERSION_ARCHITECTURE.deb            the Debian package
#   image/                                      the build context for the container image
#   redis-image/                                the same for the image that replaces Redis and Valkey
#
# The Debian package contains another program, which uses shared libraries, and so gets their updates.
set -eu
cd "$(dirname "$0")/.."
machine=${1:-$(uname -m)}
profile=${2:-release}
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
out=target/package
# These remain empty for this machine's processor.
triple= emulator= architecture=
if [ "$machine" != "$(uname -m)" ]; then
    case $machine in
    x86_64) architecture=amd64 ;;
    aarch64) architecture=arm64 ;;
    *) echo "build.sh: the processor is $machine, must be x86_64 or aarch64" >&2 && exit 64 ;;
    esac
    triple=$machine-unknown-linux-gnu emulator=qemu-$machine out=$out-$machine
    export TARGET_CC="$machine-linux-gnu-gcc"
    export "CARGO_TARGET_$(echo "$triple" | tr a-z- A-Z_)_LINKER=$TARGET_CC"
fi
stage=$out/stage
rm -rf "$out"
mkdir -p "$out" "$stage"

notices=$stage/THIRD-PARTY-NOTICES
PYTHONPATH=tests python3 -B -m packaging.notices > "$notices"

# Both programs consist of the same compiled libraries, and are only linked differently.
program=$stage/quorate
static=$stage/quorate-static
built=${CARGO_TARGET_DIR:-target}/$triple/$profile/quorate
# The compiler for another processor may be an older one; see tests/developer/toolchains.py.
only_quorate="--profile $profile ${triple:+--target $triple --ignore-rust-version} --locked --package quorate
    --no-default-features --bin quorate"
# Folded functions and packed relocations save 0.6 MB. They need LLD, which Rust uses for x86_64, and the
# relocations also need glibc 2.36.
smaller=
if [ "$machine$triple" = x86_64 ] && [ "$(getconf GNU_LIBC_VERSION | cut -d . -f 2)" -ge 36 ]; then
    smaller="-C link-arg=-Wl,--icf=all,-z,pack-relative-relocs"
fi
cargo rustc $only_quorate -- -C target-feature=+crt-static $smaller \
    -C "link-arg=$PWD/packaging/static_hosts.c"
install "$built" "$static"
cargo build $only_quorate
install "$built" "$program"

# Everything under share/. The pages, alerts and dashboard have the same places as in the repository, because
# messages of the program name them, and the pages link to each other.
install_documentation() { # DIRECTORY
    install -d "$1/man/man1" "$1/bash-completion/completions" "$1/zsh/vendor-completions" \
        "$1/fish/vendor_completions.d" "$1/doc/quorate/packaging"
    cp -R README.md "$notices" docs "$1/doc/quorate"
    cp -R packaging/monitoring packaging/container packaging/helm packaging/kubernetes \
        packaging/one-address "$1/doc/quorate/packaging"
    chmod -R u=rwX,go=rX "$1/doc/quorate"
    $emulator "$static" generate config > "$1/doc/quorate/quorate.toml"
    $emulator "$static" generate man | gzip -9n > "$1/man/man1/quorate.1.gz"
    $emulator "$static" generate bash > "$1/bash-completion/completions/quorate"
    $emulator "$static" generate zsh > "$1/zsh/vendor-completions/_quorate"
    $emulator "$static" generate fish > "$1/fish/vendor_completions.d/quorate.fish"
}

build_archive() {
    name=quorate-$version-$machine-linux
    root=$stage/$name
    install -D "$static" "$root/bin/quorate"
    install_documentation "$root/share"
    install -m 644 CHANGELOG.md LICENSE-APACHE LICENSE-MIT "$root/share/doc/quorate"
    tar -C "$stage" --owner=0 --group=0 --numeric-owner -czf "$out/$name.tar.gz" "$name"
}

# Prints the Debian packages with the shared libraries of a program, for the field Depends. dpkg-shlibdeps
# works only in the directory of a source package.
libraries() ( # PROGRAM
    source=$stage/source
    install -d "$source/debian"
    printf 'Source: quorate\n\nPackage: quorate\nArchitecture: any\n' > "$source/debian/control"
    path=$(realpath "$1")
    cd "$source"
    found=$(DEB_HOST_ARCH=$architecture dpkg-shlibdeps ${triple:+"-l/usr/$machine-linux-gnu/lib"} -O "$path")
    # The libraries of a cross compiler are in packages with other names.
    echo "$found" | sed "s/^shlibs:Depends=//; s/:$architecture//g; s/-$architecture-cross//g"
)

build_debian_package() {
    root=$stage/debian
    architecture=${architecture:-$(dpkg --print-architecture)}
    install -D "$program" "$root/usr/bin/quorate"
    install_documentation "$root/usr/share"
    install -d "$root/DEBIAN" "$root/etc/quorate"
    install -Dm 644 packaging/debian/quorate.service "$root/lib/systemd/system/quorate.service"
    install -Dm 644 packaging/debian/sysusers.conf "$root/usr/lib/sysusers.d/quorate.conf"
    # This file is the same in all releases. Otherwise, dpkg would ask administrators who have edited it which
    # version to keep.
    install -m 644 packaging/debian/quorate.toml "$root/etc/quorate"
    install -m 644 packaging/debian/copyright "$root/usr/share/doc/quorate"
    gzip -9nc CHANGELOG.md > "$root/usr/share/doc/quorate/CHANGELOG.md.gz"

    depends=$(libraries "$root/usr/bin/quorate")
    size=$(du -sk --exclude DEBIAN "$root" | cut -f 1)
    sed -e "s/@VERSION@/$version/; s/@ARCHITECTURE@/$architecture/; s/@SIZE@/$size/" \
        -e "s/@LIBRARIES@/$depends/" \
        packaging/debian/control.in > "$root/DEBIAN/control"
    install -m 755 packaging/debian/postinst packaging/debian/prerm packaging/debian/postrm "$root/DEBIAN"
    echo /etc/quorate/quorate.toml > "$root/DEBIAN/conffiles"
    dpkg-deb --root-owner-group --build "$root" "$out/quorate_${version}_$architecture.deb"
}

prepare_image() {
    install -D "$static" "$out/image/quorate"
    install -d "$out/image/data"
    install -Dm 644 -t "$out/image/licenses" LICENSE-APACHE LICENSE-MIT "$notices"
    install -m 644 packaging/container/Containerfile "$out/image"
}

# Unpacks the shells for another processor. apt gets its own lists, so this needs no root and changes nothing.
download_shells() ( # DIRECTORY
    mkdir -p "$1/lists/partial" "$1/usr/bin"
    cd "$1"
    ln -s usr/bin bin
    set -- -qq -o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD" -o Dir::State::Status=/dev/null \
        -o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture"
    apt-get "$@" update
    apt-get "$@" download busybox-static bash-static
    for package in *.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink
    done
)

# Health checks and commands of Redis' containers use a shell and its tools.
prepare_redis_image() { # DIRECTORY_WITH_SHELLS
    root=$stage/redis
    install -d "$root/bin" "$root/usr/local/bin" "$root/etc" "$root/run" "$root/var/log"
    install -d -m 1777 "$root/data" "$root/tmp"
    ln -s ../bin "$root/usr/bin"
    ln -s ../run "$root/var/run"
    install "$1/bin/busybox" "$root/bin"
    install "$1/bin/bash-static" "$root/bin/bash"
    tools=$($emulator "$root/bin/busybox" --list | grep -vx busybox)
    for tool in $tools; do
        ln -s busybox "$root/bin/$tool"
    done
    for package in busybox-static bash-static; do
        install -Dm 644 "$1/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package/copyright"
    done
    install -Dm 644 -t "$root/usr/share/doc/quorate" LICENSE-APACHE LICENSE-MIT "$notices"
    install "$static" "$root/usr/local/bin/quorate"
    install packaging/container/redis/docker-entrypoint.sh "$root/usr/local/bin"
    ln -s usr/local/bin/quorate "$root/quorate"
    for name in redis-server redis-cli valkey-server valkey-cli; do
        ln -s quorate "$root/usr/local/bin/$name"
    done
    printf '%s\n' root:x:0:0::/:/bin/sh redis:x:999:999::/data:/bin/sh valkey:x:999:999::/data:/bin/sh \
        > "$root/etc/passwd"
    printf '%s\n' root:x:0: redis:x:999: valkey:x:999: > "$root/etc/group"
    chmod 644 "$root/etc/passwd" "$root/etc/group"

    install -Dm 644 packaging/container/redis/Containerfile "$out/redis-image/Containerfile"
    tar -C "$root" --owner=0 --group=0 --numeric-owner --exclude ./data -cf "$out/redis-image/root.tar" .
    tar -C "$root" --owner=999 --group=999 --numeric-owner -rf "$out/redis-image/root.tar" ./data
}

build_archive
prepare_image
if [ -n "$triple" ]; then
    download_shells "$stage/shells"
    prepare_redis_image "$stage/shells"
elif [ -e /usr/share/doc/busybox-static ] && [ -e /bin/bash-static ]; then
    prepare_redis_image /
else
    echo "no image that replaces Redis, because busybox-static or bash-static is not installed" >&2
fi
if command -v dpkg-shlibdeps > /dev/null; then
    build_debian_package
else
    echo "no Debian package, because dpkg-dev is not installed" >&2
fi
rm -rf "$stage"
ls -lh "$out"
