name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .github/in-debian .ci/run --keep-going
      - if: ${{ !success() }}
        uses: actions/upload-artifact@v6
        with:
          name: logs
          path: target/e2e/

  cross:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: rustup target add aarch64-apple-darwin aarch64-unknown-linux-gnu
      - run: cargo xtask test cross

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
      - run: cargo clippy --locked --workspace -- -D warnings
      - run: cargo test --locked --package skep-process --lib
      - run: cargo test --locked --package skep-os --lib a_copy_
      - run: cargo build --locked --package skep-cli
      - run: target/debug/skep ls
      - run: (target/debug/skep doctor --driver qemu 2>&1 || true) | grep 'not supported on macOS'
