name: tests

on:
  push:
    branches: [main]
  pull_request:
  # Advisories appear without a change here.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

# A later Rust brings new lints, so all jobs have the version in Cargo.toml.
jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: rust:1.100.1-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: rustup component add clippy rustfmt && rustup target add aarch64-apple-darwin
      - run: ./run.py test --lint

  # As in the README, the tests reuse the build of `./run.py cluster`.
  first-level:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: rust:1.100.1-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: PYTHONPATH=tests python3 -m developer.build cluster
      - run: ./run.py test

  # It needs root for mounts, namespaces and control groups, and builds earlier releases from the history.
  second-level:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Create loop devices, because those that the kernel adds do not appear in a container
        run: for n in $(seq 0 63); do test -e "/dev/loop$n" || mknod "/dev/loop$n" b 7 "$n"; done
      - run: ./run.py test --peers --no-lint

  injected-bugs:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: rust:1.100.1-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: ./run.py test every_injected_bug

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container:
      image: rust:1.100.1-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: PYTHONPATH=tests python3 -m developer.dependencies --advisories
