# Runs every part of `cargo xtask release-check`, for the nightly run and for a release.
name: Release check

on:
  workflow_call:
    inputs:
      seed:
        description: Shifts the seeds of the long simulations, the soak and the random disasters
        type: string
        default: "0"

permissions:
  contents: read

jobs:
  # The packages are built without the tests' caches and privileges.
  dist:
    runs-on: ubuntu-26.04
    timeout-minutes: 180
    # The image determines the compiler, and the glibc that the Debian package needs.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # With it, xtask installs Python.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: cargo xtask release-check dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/release-check/dist
          if-no-files-found: error
      # With these results, the later jobs test those files instead of building their own.
      - uses: actions/upload-artifact@v7
        with:
          name: dist-results
          path: target/release-check/results.json
          if-no-files-found: error

  packages:
    needs: dist
    strategy:
      fail-fast: false
      matrix:
        include:
          - parts: shipped
          - parts: packages
          - parts: reproducible
    uses: ./.github/workflows/test.yml
    with:
      name: ${{ matrix.parts }}
      dist: true
      timeout-minutes: 360
      script: |
        rustup target add aarch64-unknown-linux-gnu
        cargo xtask release-check --again ${{ matrix.parts }}

  source:
    strategy:
      fail-fast: false
      matrix:
        include:
          - parts: full
          - parts: zooid-0.1.4
          - parts: zookeeper-3.10
          - parts: simulation
          - parts: soak
          - parts: systems
          - parts: extended
          - parts: kubelet
    uses: ./.github/workflows/test.yml
    with:
      name: ${{ matrix.parts }}
      timeout-minutes: 360
      script: cargo xtask release-check --again --seed ${{ inputs.seed }} ${{ matrix.parts }}
