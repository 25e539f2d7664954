name: ci

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

# The first four jobs are the stages of `cargo xtask test`. With `--strict`, a check that cannot run fails its job.
jobs:
  lints:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          cache: lints
          run: .ci/run --strict --keep-going setup fmt clippy scripts tidy deny typos docs package

  unit:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          cache: unit
          run: .ci/run --strict --keep-going setup unit fuzz snapshots

  machines:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2]
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          cache: machines
          run: cargo xtask setup; cargo xtask e2e --strict --part ${{ matrix.part }}/2
      - if: ${{ !success() }}
        uses: actions/upload-artifact@v6
        with:
          name: logs-${{ matrix.part }}
          path: target/e2e/

  cross:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
        with:
          cache: cross
      - run: rustup target add aarch64-apple-darwin aarch64-unknown-linux-gnu
      - run: cargo xtask test --strict cross

  # `cargo test` in a fresh clone, as an ordinary user who has only Rust, a C compiler, git and an SSH client.
  newcomer:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: |
          docker run --rm --init --volume "$PWD:/source:ro" "rust:$(cat .github/rust-version)-slim-trixie" sh -ec '
            apt-get update
            apt-get install --yes --no-install-recommends git openssh-client
            useradd --create-home ann
            cp -r /source /home/ann/skep
            chown -R ann /home/ann/skep
            cd /home/ann/skep
            HOME=/home/ann setpriv --reuid ann --regid ann --init-groups cargo test --locked'

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --no-self-update
          cargo "+$version" check --locked --workspace

  # These runners have no Docker Engine, so no cluster is created.
  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
        with:
          cache: macos
      - run: cargo clippy --locked --workspace -- -D warnings
      - run: cargo test --locked --package skep-process --lib
      - run: cargo test --locked --package skep-os --lib --test tools a_copy_
      - run: cargo build --locked --package skep-cli
      - run: target/debug/skep ls
      - run: (target/debug/skep doctor --driver qemu 2>&1 || true) | grep 'not supported on macOS'
