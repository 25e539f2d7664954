# Builds the files for Linux and macOS, on both architectures. The release stays a draft until it has all of them.
# The jobs that build files use no cache.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  linux:
    strategy:
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04, grub: grub-pc-bin grub-efi-amd64-bin }
          - { machine: aarch64, runner: ubuntu-24.04-arm, grub: grub-efi-arm64-bin }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: |
          .github/in-debian sh -ec "
            cargo xtask setup --only-to-run
            apt-get install --yes --no-install-recommends xorriso mtools grub-common ${{ matrix.grub }}
            rustup target add ${{ matrix.machine }}-unknown-linux-musl
            cargo xtask dist --with-static --url '$URL'"
      - uses: actions/upload-artifact@v6
        with:
          name: linux-${{ matrix.machine }}
          # Each job builds both programs for the nodes, and two files of one name cannot be merged.
          path: |
            target/dist/
            !target/dist/skep-node-${{ matrix.machine == 'x86_64' && 'aarch64' || 'x86_64' }}

  # A program contains the digests of its guest systems, which only Linux can build.
  macos:
    needs: linux
    strategy:
      matrix:
        include:
          - { machine: x86_64, runner: macos-15-intel }
          - { machine: aarch64, runner: macos-15 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - uses: actions/download-artifact@v7
        with:
          name: linux-${{ matrix.machine }}
          path: ${{ runner.temp }}/guests
      - run: cargo xtask dist --guests "$RUNNER_TEMP/guests" --url "$URL"
      - run: sh target/dist/install.sh --from target/dist --prefix "$RUNNER_TEMP/prefix"
      - uses: actions/upload-artifact@v6
        with:
          name: macos-${{ matrix.machine }}
          path: target/dist/*.tar.gz

  publish:
    needs: [test, linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      attestations: write
      contents: write
      id-token: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          path: dist
          merge-multiple: true
      - name: Check that every file exists, and add up the checksums
        working-directory: dist
        run: |
          version=${TAG#v}
          ls install.sh "skep_${version}_amd64.deb" "skep_${version}_arm64.deb"
          for machine in x86_64 aarch64; do
            ls "skep-$version-$machine-unknown-linux-"{gnu,musl}.tar.gz "skep-$version-1.$machine.rpm" \
              "skep-$version-$machine-apple-darwin.tar.gz" skep-guest-{container,vm,iso}-"$machine.tar.zst" \
              "skep-node-$machine"
          done
          rm SHA256SUMS
          sha256sum -- * >../SHA256SUMS
          mv ../SHA256SUMS .
      # Private repositories have no attestations without GitHub Enterprise Cloud.
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@v3
        with:
          subject-path: dist/*
      - run: gh release create "$TAG" --draft --verify-tag --generate-notes dist/*
      - run: gh release edit "$TAG" --draft=false
