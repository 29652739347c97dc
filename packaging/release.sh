#!/bin/sh
# Collects the files of a release in target/dist, and adds the images, the chart and one npm package for all
# systems. Run it on x86_64, after `./run.py package --target` for each system. It needs podman and helm.
set -eu
cd "$(dirname "$0")/.."
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
out=target/dist
rm -rf "$out"

PYTHONPATH=tests python3 -B -m packaging.language_packages "$out" --x86_64 target/package/image/quorate \
    --aarch64 target/package-aarch64/image/quorate --macos target/package-macos/quorate

# No Containerfile runs a command, so this needs no emulator.
save_image() { # NAME ARCHITECTURE CONTEXT
    # Kubernetes and Docker expand a short name to this one. Podman would put "localhost/" before it.
    tag=docker.io/library/$1:$version
    podman build --platform "linux/$2" --tag "$tag" "$3"
    podman save --output "$out/$1-image-$version-$2.tar" "$tag"
}

collect() { # ARCHITECTURE FOLDER
    cp "$2/quorate_${version}_$1.deb" "$2/quorate-$version"-*-linux.tar.gz "$out"
    save_image quorate "$1" "$2/image"
    save_image quorate-redis "$1" "$2/redis-image"
}

collect arm64 target/package-aarch64
collect amd64 target/package
helm package packaging/helm/quorate --version "$version" --app-version "$version" --destination "$out"
(cd "$out" && sha256sum quorate* > SHA256SUMS)
ls -lh "$out"
