name: prepare
description: Installs the tools that `run.py test` needs for its own installations, and restores the caches.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update
        apt-get install --yes --no-install-recommends python3-venv
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - uses: actions/setup-node@v5
      with:
        node-version: 26
    # Each job has its own cache of compiled dependencies and earlier releases.
    - uses: actions/cache@v5
      with:
        key: ${{ github.job }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'tests/developer/last_release.py', '.github/workflows/tests.yml') }}
        path: |
          /usr/local/cargo/registry
          ~/.cache/quorate
          target/*/build
