# The test environment, which the other workflows share.
name: Test

on:
  workflow_call:
    inputs:
      name:
        description: Distinguishes the job's cache and logs
        type: string
        required: true
      script:
        description: The commands to run
        type: string
        required: true
      dist:
        description: Continues the release check with the packages that this run has built
        type: boolean
        default: false
      timeout-minutes:
        description: The job's time limit
        type: number
        default: 150
      site:
        description: A directory to upload for GitHub Pages after the tests pass
        type: string
        default: ""

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-26.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    # The suites need root on Debian, where xtask installs the system packages, Java 25, Maven 3.10, Python and GCC.
    container:
      image: rust:1.100-bookworm
      # --privileged: the suites create namespaces, mounts and containers.
      # --init: reaps the servers that the suites kill.
      # --volume: Podman cannot keep its overlay storage on the container's overlay file system.
      options: --privileged --init --volume /tmp
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Under cgroup v2, the suites need this to set memory limits and to start containers.
      - name: Delegate the cgroup controllers
        run: |
          # Only a cgroup without processes can delegate its controllers. Processes that have exited cannot be moved.
          mkdir /sys/fs/cgroup/job
          xargs -n 1 </sys/fs/cgroup/cgroup.procs >/sys/fs/cgroup/job/cgroup.procs || true
          echo +cpu +cpuset +io +memory +pids +hugetlb >/sys/fs/cgroup/cgroup.subtree_control
      # Debian 12's Go and Node.js are too old for the suites.
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Cache compiled Rust dependencies
        uses: Swatinem/rust-cache@v2
        with:
          key: ${{ inputs.name }}
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - name: Cache the suites' downloads
        uses: actions/cache@v6
        with:
          path: |
            ~/.m2/repository
            ~/.cache/go-build
            ~/.cache/pip
            ~/.npm
            ~/go/pkg/mod
          key: suites-${{ inputs.name }}-${{ hashFiles('interop/**/pom.xml', 'interop/**/go.sum', 'interop/**/requirements.txt', 'console/package-lock.json') }}
          restore-keys: suites-
      - if: inputs.dist
        uses: actions/download-artifact@v8
        with:
          name: dist
          path: target/release-check/dist
      - if: inputs.dist
        uses: actions/download-artifact@v8
        with:
          name: dist-results
          path: target/release-check
      - name: Run the tests
        env:
          SCRIPT: ${{ inputs.script }}
        # Java ignores the HOME that the runner sets.
        run: MAVEN_OPTS="-Duser.home=$HOME" bash -euo pipefail -c "$SCRIPT"
      - if: inputs.site != ''
        uses: actions/upload-pages-artifact@v5
        with:
          path: ${{ inputs.site }}
      - name: Upload the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ inputs.name }}
          path: |
            target/xtask/*.log
            target/xtask/unit/*.log
            target/release-check/logs
