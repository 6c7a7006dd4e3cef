name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    # The image determines the compiler, and the glibc that the Debian package needs.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Trust the checkout, which belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag matches the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version."
            exit 1
          fi
      - name: Install the build tools
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends gcc-aarch64-linux-gnu libc6-dev-arm64-cross python3-venv tzdata
          rustup target add aarch64-unknown-linux-gnu
      - run: cargo xtask dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  test-dynamic:
    needs: build
    permissions:
      contents: read
    uses: ./.github/workflows/test.yml
    with:
      name: dynamic
      artifact: dist
      script: |
        dpkg-deb --extract dist/zooid_*_amd64.deb shipped
        ZOOID=shipped/usr/bin/zooid .ci/run crash differential ensemble

  test-static:
    needs: build
    permissions:
      contents: read
    uses: ./.github/workflows/test.yml
    with:
      name: static
      artifact: dist
      # A static binary ignores LD_PRELOAD, which injects the disk errors.
      script: |
        tar --extract --file dist/zooid-*-amd64.tar.gz --one-top-level=shipped
        export PYTEST_ADDOPTS=--deselect=storage/crash/test_disk_errors.py
        ZOOID=shipped/bin/zooid .ci/run crash differential ensemble

  site:
    needs: build
    permissions:
      contents: read
    uses: ./.github/workflows/test.yml
    with:
      name: site
      artifact: dist
      site: target/interop/book/html
      # The site's command reference has the help of the released binary.
      script: |
        dpkg-deb --extract dist/zooid_*_amd64.deb shipped
        ZOOID=shipped/usr/bin/zooid .ci/run book

  # Only this job can write to the repository and the registry, and it runs none of the project's code or dependencies.
  publish:
    needs: [test-dynamic, test-static]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      REGISTRY: ghcr.io
    defaults:
      run:
        working-directory: dist
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          sparse-checkout: deploy
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - run: sha256sum --check --strict SHA256SUMS
      - name: Log in to the registry
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$GH_TOKEN"
      - name: Push the image and the chart
        run: |
          # A registry accepts only lowercase names.
          owner=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,} version=${GITHUB_REF_NAME#v}
          sed -i "s|^  repository: zooid$|  repository: $owner/zooid|" ../deploy/chart/values.yaml
          helm package ../deploy/chart
          sha256sum "zooid-$version.tgz" >>SHA256SUMS
          buildah manifest create release
          for machine in amd64 arm64; do
            buildah manifest add release "oci-archive:$PWD/zooid-$version-$machine-image.tar"
          done
          buildah manifest push --all release "docker://$owner/zooid:$version"
          helm push "zooid-$version.tgz" "oci://$owner/charts"
          printf '    %s\n' "docker pull $owner/zooid:$version" \
            "helm install zk oci://$owner/charts/zooid --version $version" >../notes.md
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Zooid ${GITHUB_REF_NAME#v}" --notes-file ../notes.md ./*

  # Only this job can write to GitHub Pages. It checks out nothing.
  publish-site:
    needs: [site, publish]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    concurrency: pages
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5
