# Builds, checks and publishes a release for a version tag. See docs/development/releasing.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

# Only the last job can write, and it compiles nothing.
permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  compile:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    # Two profiles with link-time optimization, on a runner that may have 2 CPUs.
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - run: rustup toolchain install
      - run: .ci/release --tag "$GITHUB_REF_NAME" --compile binaries
      - uses: actions/upload-artifact@v7
        with:
          name: binaries-${{ matrix.runner }}
          path: binaries
          retention-days: 1

  package:
    needs: compile
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: azure/setup-helm@v4
        with: {version: v3.19.0}
      - uses: actions/download-artifact@v8
        with:
          pattern: binaries-*
          merge-multiple: true
          path: binaries
      - name: Make the artifacts
        run: |
          repository=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY
          .ci/release --tag "$GITHUB_REF_NAME" --binaries binaries \
            --registry "ghcr.io/${GITHUB_REPOSITORY,,}" --source "$repository" \
            --url "$repository/releases/download/$GITHUB_REF_NAME" dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist
          retention-days: 7

  check:
    needs: package
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      ARCH: ${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v6
        with: {persist-credentials: false}
      - uses: azure/setup-helm@v4
        with: {version: v4.2.0}
      - run: sudo cp "$(command -v helm)" /usr/local/bin/helm4
      - uses: azure/setup-helm@v4
        with: {version: v3.19.0}
      - uses: actions/download-artifact@v8
        with: {name: dist, path: dist}
      - uses: ./.github/actions/kind
      - name: Install from the artifacts
        run: |
          for image in dist/image-*-"$ARCH".tar; do kind load image-archive --name holdfast "$image"; done
          .ci/check-release dist

  publish:
    needs: [ci, check]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    env:
      # A signature puts the repository's name into a public log.
      SIGNS: ${{ !github.event.repository.private || vars.SIGN_RELEASES == 'true' }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v8
        with: {name: dist, path: dist}
      - name: Push each image for both architectures
        id: push
        # buildah, cosign and the attestations all read Docker's credentials.
        run: |
          registry=ghcr.io/${GITHUB_REPOSITORY,,}
          echo "registry=$registry" >>"$GITHUB_OUTPUT"
          docker login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          for name in operator node; do
            buildah manifest create "$name"
            for image in dist/image-"$name"-*.tar; do buildah manifest add "$name" "docker-archive:$image"; done
            buildah manifest push --all --digestfile digest "$name" "docker://$registry/$name:${GITHUB_REF_NAME#v}"
            echo "$name=$(<digest)" >>"$GITHUB_OUTPUT"
            echo "$registry/$name@$(<digest)" >>dist/images.txt
          done
          cd dist && sha256sum images.txt >>SHA256SUMS
      - uses: sigstore/cosign-installer@v4.1.2
        if: env.SIGNS == 'true'
      - name: Sign the images and the checksums, and verify both as a user would
        if: env.SIGNS == 'true'
        working-directory: dist
        run: |
          xargs cosign sign --yes --recursive <images.txt
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
          signer=(--certificate-identity "$GITHUB_SERVER_URL/$GITHUB_WORKFLOW_REF"
            --certificate-oidc-issuer https://token.actions.githubusercontent.com)
          xargs cosign verify "${signer[@]}" <images.txt
          cosign verify-blob "${signer[@]}" --bundle SHA256SUMS.sigstore.json SHA256SUMS
      - uses: actions/attest-build-provenance@v3
        if: ${{ !github.event.repository.private }}
        with: {subject-checksums: dist/SHA256SUMS}
      - uses: actions/attest-build-provenance@v3
        if: ${{ !github.event.repository.private }}
        with:
          subject-name: ${{ steps.push.outputs.registry }}/operator
          subject-digest: ${{ steps.push.outputs.operator }}
          push-to-registry: true
      - uses: actions/attest-build-provenance@v3
        if: ${{ !github.event.repository.private }}
        with:
          subject-name: ${{ steps.push.outputs.registry }}/node
          subject-digest: ${{ steps.push.outputs.node }}
          push-to-registry: true
      - name: Create the GitHub release
        run: |
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "Holdfast ${GITHUB_REF_NAME#v}" \
            --notes "Changes and upgrade steps: $GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md"
