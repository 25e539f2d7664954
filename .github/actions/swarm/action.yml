name: Docker Swarm cluster
description: Create a Docker Swarm cluster with skep, and point the docker CLI at it

inputs:
  managers:
    description: Number of managers
    default: "1"
  workers:
    description: Number of workers
    default: "3"
  driver:
    description: "Machine driver: auto, container or qemu"
    default: auto
  images:
    description: Images of the runner's engine to load on every machine, separated by spaces
    default: ""
  release:
    description: "URL or directory of a release of skep [default: the release of this action's version]"
    default: ""

outputs:
  cluster:
    description: Name of the cluster, for `skep --name`
    value: ${{ steps.cluster.outputs.cluster }}

runs:
  using: composite
  steps:
    - name: Install skep
      shell: bash
      env:
        RELEASE: ${{ inputs.release }}
        DOWNLOADS: ${{ github.server_url }}/${{ github.action_repository || github.repository }}/releases/download
      run: |
        if [ -z "$RELEASE" ]; then
          # Not the action's ref, which can be a commit or a branch.
          version=$(sed -n '/^version = /{s/.*"\(.*\)"/\1/p;q;}' "$GITHUB_ACTION_PATH/../../../Cargo.toml")
          RELEASE=$DOWNLOADS/v$version
        fi
        if [ -d "$RELEASE" ]; then
          # Later steps may run in another directory.
          RELEASE=$(cd "$RELEASE" && pwd)
          sh "$RELEASE/install.sh" --from "$RELEASE"
        else
          curl -fsSL "$RELEASE/install.sh" | sh -s -- --from "$RELEASE"
        fi
        echo "$HOME/.local/bin" >> "$GITHUB_PATH"
        # The guest system comes from the same release.
        echo "SKEP_RELEASES=$RELEASE" >> "$GITHUB_ENV"

    # The permissions of a self-hosted runner are left to its owner.
    - name: Open /dev/kvm
      if: runner.environment == 'github-hosted' && inputs.driver != 'container'
      shell: bash
      run: |
        if [ -e /dev/kvm ] && [ ! -w /dev/kvm ] && command -v udevadm >/dev/null; then
          echo 'KERNEL=="kvm", GROUP="kvm", MODE="0666"' | sudo tee /etc/udev/rules.d/99-kvm.rules
          sudo udevadm control --reload-rules
          sudo udevadm trigger --name-match=kvm --settle
        fi

    - name: Create the cluster
      id: cluster
      shell: bash
      env:
        MANAGERS: ${{ inputs.managers }}
        WORKERS: ${{ inputs.workers }}
        DRIVER: ${{ inputs.driver }}
        IMAGES: ${{ inputs.images }}
      run: |
        skep up --managers "$MANAGERS" --workers "$WORKERS" --driver "$DRIVER"
        if [ -n "$IMAGES" ]; then
          # shellcheck disable=SC2086 # a list
          skep image load $IMAGES
        fi
        skep env --shell bash manager1 | sed -n 's/^export \([A-Z_]*\)="\(.*\)"$/\1=\2/p' >> "$GITHUB_ENV"
        echo "cluster=$(skep ls --quiet)" >> "$GITHUB_OUTPUT"
