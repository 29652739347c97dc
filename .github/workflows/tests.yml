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

jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The second level needs Debian's packages, and root for mounts, namespaces and control groups.
    container:
      image: rust:1-bookworm
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v5
        with:
          # The test of upgrades builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          rustup target add aarch64-apple-darwin
          apt-get update
          apt-get install --yes --no-install-recommends nodejs npm python3-venv
      - run: .ci/run
      - run: ./run.py test --peers every_injected_bug

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: PYTHONPATH=tests python3 -m developer.dependencies --advisories
