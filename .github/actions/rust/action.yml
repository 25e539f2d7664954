name: Rust
description: Install the pinned Rust on the runner, so that new lints of a new release cannot fail a job

inputs:
  cache:
    description: The name of a cache for the job's dependencies, if it should have one
    default: ""

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        version=$(cat .github/rust-version)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
        echo "RUSTUP_TOOLCHAIN=$version" >> "$GITHUB_ENV"
    - if: inputs.cache != ''
      uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
