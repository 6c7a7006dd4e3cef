name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

# Each run has its own million seeds. The search uses the first half, and the check the second.
jobs:
  check:
    uses: ./.github/workflows/check.yml
    with:
      seed: ${{ github.run_number }}500000

  # An open-ended search for failing seeds, which no release waits for.
  simulator:
    uses: ./.github/workflows/test.yml
    with:
      name: simulator
      script: cargo xtask sim --for 2h --seed "$((GITHUB_RUN_NUMBER * 1000000))"

  advisories:
    uses: ./.github/workflows/test.yml
    with:
      name: advisories
      timeout-minutes: 30
      script: cargo xtask test advisories

  semver:
    uses: ./.github/workflows/test.yml
    with:
      name: semver
      timeout-minutes: 60
      script: cargo xtask test semver
