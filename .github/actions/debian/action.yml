name: Debian
description: Run commands with .github/in-debian, with all tools of the tests and a cache of the dependencies

inputs:
  run:
    description: The commands, for `sh -e`
    required: true
  cache:
    description: The name of the cache; jobs that compile the same dependencies share one
    required: true

runs:
  using: composite
  steps:
    # Excluded files must be at the depth of an included pattern.
    - uses: actions/cache@v5
      with:
        key: >-
          debian-${{ inputs.cache }}-${{ hashFiles('Cargo.*', '.github/rust-version', 'xtask/src/*/tools.rs') }}
        restore-keys: debian-${{ inputs.cache }}-
        path: |
          target/registry
          target/tools
          target/debug/.fingerprint
          target/debug/build
          target/debug/deps/*.*
          !target/debug/deps/*skep*
    # `cargo xtask setup` installs Compose, SeaweedFS, nextest and cargo-deny with it.
    - name: Install micromamba
      shell: bash
      run: |
        "$CONDA/bin/conda" create --yes --quiet --prefix "$RUNNER_TEMP/micromamba" \
          --override-channels --channel conda-forge micromamba=2.9.0
        install -D "$RUNNER_TEMP/micromamba/bin/micromamba" target/bin/micromamba
    - name: Run in Debian
      shell: bash
      env:
        COMMANDS: ${{ inputs.run }}
      run: .github/in-debian sh -ec "$COMMANDS"
