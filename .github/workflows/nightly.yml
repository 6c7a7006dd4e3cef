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
