name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/test.yml
    with:
      name: full
      script: .ci/run --full

  zookeeper-310:
    uses: ./.github/workflows/test.yml
    with:
      name: zookeeper-310
      # The security suite starts Apache ZooKeeper only with --against java.
      script: |
        export REFERENCE=3.10.0
        .ci/run differential differential-ensemble disk ensemble secure-ensemble migrate move
        .ci/run --against java security

  systems:
    uses: ./.github/workflows/test.yml
    with:
      name: systems
      script: .ci/run clickhouse-replicas solr hadoop spark

  simulator:
    uses: ./.github/workflows/test.yml
    with:
      name: simulator
      # Each run has its own range of seeds.
      script: cargo xtask sim --for 2h --seed "$((GITHUB_RUN_NUMBER * 1000000))"

  storage-faults:
    uses: ./.github/workflows/test.yml
    with:
      name: storage-faults
      script: cargo xtask sim storage --hours 1000 --seed "$((GITHUB_RUN_NUMBER * 1000000))"

  soak:
    uses: ./.github/workflows/test.yml
    with:
      name: soak
      # .ci/run installs the system packages. Each run has its own range of seeds.
      script: |
        .ci/run soak
        git fetch --depth 1 origin b48404177589c00c1527bd8daa19545a1be72dbb
        git worktree add /tmp/released FETCH_HEAD
        (cd /tmp/released && cargo build --locked --release --package zooid-cli)
        cargo build --locked --release --package zooid-cli
        export ZOOID_RELEASED=/tmp/released/target/release/zooid
        interop/run soak seeds --minutes 60 --jobs 4 --seed "$((GITHUB_RUN_NUMBER * 1000000))" --logs target/soak

  kubelet:
    uses: ./.github/workflows/test.yml
    with:
      name: kubelet
      script: |
        git fetch --depth 1 origin 965cb20fdac0e06a53d6eae6f115740aa3150422
        git worktree add /tmp/released FETCH_HEAD
        (cd /tmp/released && cargo build --locked --release --package zooid-cli)
        ZOOID_RELEASED=/tmp/released/target/release/zooid .ci/run kubelet

  previous-release:
    strategy:
      fail-fast: false
      matrix:
        include:
          - release: 0.1.3
            commit: b48404177589c00c1527bd8daa19545a1be72dbb
            suites: repair availability policy backup ensemble soak
          # The last release without subtree ACLs.
          - release: 0.1.2
            commit: 4c5ed80190a90863bc482fcf1800bae638a28bde
            suites: repair availability policy backup
          # The last release without a replicated policy.
          - release: 0.1.1
            commit: 965cb20fdac0e06a53d6eae6f115740aa3150422
            suites: repair availability policy backup
          # Later releases purge in time, so they cannot fill a disk.
          - release: 0.1.0
            commit: 457aac33c0597ccfaf340d384c60db2c7d20134d
            suites: capacity
    uses: ./.github/workflows/test.yml
    with:
      name: release-${{ matrix.release }}
      # Unlike interop/run, .ci/run installs system packages such as nftables, and fails if a test is skipped.
      script: |
        git fetch --depth 1 origin ${{ matrix.commit }}
        git worktree add /tmp/released FETCH_HEAD
        (cd /tmp/released && cargo build --locked --release --package zooid-cli)
        export ZOOID_RELEASED=/tmp/released/target/release/zooid PYTEST_ADDOPTS="-m slow -k release"
        .ci/run ${{ matrix.suites }}
