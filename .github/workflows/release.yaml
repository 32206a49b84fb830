# Publishes a version when its tag is pushed, for example v0.1.0: image and chart to ghcr.io, all other files to the release page.
# CONTRIBUTING.md says how to prepare a release.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
defaults:
  run:
    shell: bash # This adds pipefail.
jobs:
  test:
    uses: ./.github/workflows/test.yaml
  acceptance:
    uses: ./.github/workflows/acceptance.yaml
  release:
    name: make release (${{ matrix.architecture }})
    strategy:
      matrix:
        include:
          - {architecture: amd64, runner: ubuntu-24.04}
          - {architecture: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - name: Check that tag, version, changelog and owner agree
        run: PYTHONPATH=sidecar python3 -m tools.publishing "$GITHUB_REF_NAME" "$GITHUB_REPOSITORY_OWNER"
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version-file: .python-version
      - name: Build the files
        run: sudo env PATH="$PATH" make release
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.architecture }}
          path: dist
          if-no-files-found: error
  # Only this job may write, and it runs none of the packages that the builds and tests install.
  publish:
    needs: [test, acceptance, release]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write # cosign signs with the identity of this workflow.
    env:
      REGISTRY: ghcr.io
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Find the names
        run: |
          {
            echo "VERSION=${GITHUB_REF_NAME#v}"
            echo "IMAGE=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/kubecarp"
            echo "CHARTS=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >> "$GITHUB_ENV"
      - name: Log in
        env:
          GH_TOKEN: ${{ github.token }}
        # This writes Docker's file of credentials, which buildah, skopeo and Helm read too.
        run: cosign login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
      - name: Publish and sign the image
        run: |
          buildah manifest create platforms
          for archive in dist/*/"kubecarp-$VERSION-image.tar"; do
            buildah manifest add platforms "oci-archive:$archive"
          done
          buildah manifest push --all --format oci --digestfile digest platforms "docker://$IMAGE:$VERSION"
          cosign sign --yes --recursive "$IMAGE@$(cat digest)"
      - name: Attach the list of packages to the image of each architecture
        run: |
          skopeo inspect --raw "docker://$IMAGE@$(cat digest)" > index.json
          for architecture in amd64 arm64; do
            digest=$(jq --exit-status --raw-output --arg wanted "$architecture" '.manifests[] | select(.platform.architecture == $wanted).digest' index.json)
            cosign attest --yes --type cyclonedx --predicate "dist/$architecture/kubecarp-$VERSION-image.cdx.json" "$IMAGE@$digest"
          done
      - name: Publish and sign the chart
        run: |
          helm push "dist/amd64/kubecarp-$VERSION.tgz" "oci://$CHARTS" 2>&1 | tee pushed
          cosign sign --yes "$CHARTS/kubecarp@$(sed -n 's/^Digest: //p' pushed)"
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v version="$VERSION" '/^## / {mine = $2 == version; next} mine' CHANGELOG.md > notes.md
          gh release create "$GITHUB_REF_NAME" dist/amd64/* --title "kubecarp $VERSION" --notes-file notes.md --verify-tag
