self-hosted-runner:
  # A runner of GitHub that is newer than actionlint.
  labels: [ubuntu-26.04]
