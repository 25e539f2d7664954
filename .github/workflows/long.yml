name: long

on:
  schedule:
    - cron: "0 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  everything:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v6
        with:
          # One test builds an earlier release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          cache: machines
          run: |
            cargo xtask setup
            .github/virtualbox-root /srv/virtualbox
            SKEP_VIRTUALBOX_ROOT=/srv/virtualbox cargo xtask e2e --strict --long --part ${{ matrix.part }}/4
      - if: ${{ !success() }}
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ matrix.part }}
          path: target/e2e/

  # The README's steps on Ubuntu, as an ordinary user. All other jobs replace the public images with stand-ins.
  default-images:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: sudo modprobe ip_vs
      - run: cargo xtask setup --only-to-run
      - run: cargo install --path crates/skep-cli --locked
      - run: cp -r docs/examples/shop ~/shop && cd ~/shop && "$GITHUB_WORKSPACE/.github/default-images"
      - if: ${{ failure() }}
        run: cd ~/shop && skep support "$RUNNER_TEMP/support.tar.gz"
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v6
        with:
          name: logs-default-images
          path: ${{ runner.temp }}/support.tar.gz

  # The newest docker CLI, which Debian does not have.
  docker-cli:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: |
          "$CONDA/bin/conda" create --yes --prefix target/docker-cli --override-channels --channel conda-forge docker-cli=29.5.2
      - uses: ./.github/actions/debian
        with:
          cache: machines
          run: |
            cargo xtask setup
            ln -s "$PWD/target/docker-cli/bin/docker" /usr/local/bin
            for test in docker_cli:: the_oldest_engine; do cargo xtask e2e --strict --long $test; done
      - if: ${{ !success() }}
        uses: actions/upload-artifact@v6
        with:
          name: logs-docker-cli
          path: target/e2e/

  # Other hosts, each in a virtual machine.
  lab:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        host: [desktop, virtualbox, arm64]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          cache: lab
          run: |
            cargo xtask setup
            [ ${{ matrix.host }} != arm64 ] || rustup target add aarch64-unknown-linux-gnu
            cargo xtask lab ${{ matrix.host }}

  # Programs that use the crates get the newest dependencies, not those of Cargo.lock.
  newest-dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          cache: newest
          run: cargo update; cargo xtask test --strict setup clippy deny unit

  # Each driver compiles without the others.
  features:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      matrix:
        driver: [container, none, qemu, ssh, virtualbox]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
        with:
          cache: features
      - run: cargo clippy --locked -p skep-machine --no-default-features --features ${{ matrix.driver }} -- -D warnings

  # In a build of the workspace, a crate also gets the features that only other crates enable.
  alone:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
        with:
          cache: alone
      - run: |
          cargo metadata --no-deps --format-version 1 |
            jq -r '.packages[] | select(.publish != []) | "\(.name) \("", (.features | keys[]))"' |
            while read -r crate feature; do
              cargo check --locked --lib --package "$crate" --no-default-features --features "$feature"
            done

  # The same holds for the tests of a crate.
  single-crates:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      matrix:
        crate: [access, data, deploy, spec, lifecycle, recovery]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
        with:
          cache: single-${{ matrix.crate }}
      - run: cargo test --locked --package skep-${{ matrix.crate }}

  # New random histories of simulated clusters.
  histories:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env:
      CARGO_PROFILE_DEV_OPT_LEVEL: 2
      SKEP_HISTORIES: 50000
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
        with:
          cache: histories
      - run: |
          export SKEP_FIRST=$((GITHUB_RUN_NUMBER * SKEP_HISTORIES))
          cargo test --locked --package skep-cluster --test simulation known_histories
          SKEP_HISTORIES=500 cargo test --locked --package skep-cluster --test simulation no_edit
          SKEP_STRIDE=3 cargo test --locked --package skep-cluster --test simulation losses
