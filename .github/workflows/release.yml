name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write # the release and its files
  packages: write # the image and the chart
jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/setup
      - name: Check the tag
        run: test "$GITHUB_REF_NAME" = "v$(cat cmd/capstan/VERSION)"
      - name: Build
        run: |
          make package
          for arch in amd64 arm64; do
            make image ARCH="$arch"
          done
          # Only the published chart names the published image.
          sed -i "s|repository: localhost/capstan|repository: ghcr.io/${GITHUB_REPOSITORY,,}|" deploy/helm/capstan/values.yaml
          helm package deploy/helm/capstan --destination dist
          cd dist
          sha256sum capstan* >SHA256SUMS
      - name: Publish the image and the chart
        run: |
          version=${GITHUB_REF_NAME#v}
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$version
          buildah login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          buildah manifest create "$image"
          for archive in dist/*-image-*.tar; do
            buildah manifest add "$image" "oci-archive:$archive"
          done
          buildah manifest push --all "$image" "docker://$image"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          helm push "dist/capstan-$version.tgz" "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"
      - name: Publish the packages
        run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes "See CHANGELOG.md before you upgrade."
