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

  simulator:
    uses: ./.github/workflows/test.yml
    with:
      name: simulator
      # Each run has its own range of seeds.
      script: cargo xtask sim --for 2h --seed "$((GITHUB_RUN_NUMBER * 1000000))"
