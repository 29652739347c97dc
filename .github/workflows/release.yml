# Builds the files of a release as an artifact of the run. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # The Debian packages need at least the glibc of this image. The privileges are for podman.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag has the version in Cargo.toml
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: azure/setup-helm@v5
      - name: Install the tools
        run: |
          rustup component add llvm-tools
          rustup target add aarch64-unknown-linux-gnu aarch64-apple-darwin
          apt-get update
          apt-get install --yes --no-install-recommends bash-static busybox-static dpkg-dev podman python3-venv
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: ./run.py package --target x86_64 --profile-guided
      - run: ./run.py packages --no-build --require program wheel npm
      - run: ./run.py package --target aarch64
      - run: ./run.py package --target macos
      - run: packaging/release.sh
        env:
          STORAGE_DRIVER: vfs
      - uses: actions/upload-artifact@v6
        with:
          name: quorate-${{ github.ref_name }}
          path: target/dist
          if-no-files-found: error
