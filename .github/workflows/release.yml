name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  version:
    runs-on: ubuntu-26.04
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag matches the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has version $version."
            exit 1
          fi

  check:
    needs: version
    permissions:
      contents: read
    uses: ./.github/workflows/check.yml

  site:
    needs: check
    permissions:
      contents: read
    uses: ./.github/workflows/test.yml
    with:
      name: site
      dist: true
      site: target/interop/book/html
      # The site's command reference has the help of the released binary.
      script: cargo xtask release-check --again shipped/book

  # Only this job can write to the repository and the registry, and it runs none of the project's code or dependencies.
  publish:
    needs: check
    runs-on: ubuntu-26.04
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
      - uses: actions/checkout@v7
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
    runs-on: ubuntu-26.04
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
