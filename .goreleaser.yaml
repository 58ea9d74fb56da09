# "goreleaser release" publishes the tag of the current commit. CONTRIBUTING.md has the steps.
# This file needs GoReleaser 2.12 or newer, for dockers_v2. "make snapshot" tries it.
version: 2
project_name: tenantry

before:
  hooks:
    - make release-files
    - sh -c 'GOBIN="$PWD/bin" go install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0'

builds:
  - main: ./cmd/tenantry
    env: [CGO_ENABLED=0, GOTOOLCHAIN=go1.27.5]
    # Like "make build".
    flags: [-trimpath, -tags=grpcnotrace, -gcflags=all=-dwarf=false, -buildvcs=false]
    ldflags: ["-w -X main.version={{.Summary}} -X main.commit={{.FullCommit}}"]
    targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64]
    mod_timestamp: "{{.CommitTimestamp}}"

archives:
  - files: [LICENSE, README.md, bin/LICENSES, bin/completions/*, deploy/tenantry.example.yaml]

nfpms:
  - formats: [deb, rpm]
    maintainer: The Tenantry authors <tenantry@users.noreply.github.com>
    description: An authorization and entitlement cache for multi-tenant services.
    license: Apache-2.0
    mtime: "{{.CommitDate}}"
    scripts:
      preinstall: deploy/systemd/preinstall
      postinstall: deploy/systemd/postinstall
      preremove: deploy/systemd/preremove
      postremove: deploy/systemd/postremove
    deb: {predepends: [passwd]}
    contents:
      - {dst: /etc/tenantry, type: dir, file_info: {group: tenantry, mode: 0750}}
      - src: deploy/systemd/tenantry.yaml
        dst: /etc/tenantry/tenantry.yaml
        type: config|noreplace
        file_info: {group: tenantry, mode: 0640} # it may contain secrets
      - {src: deploy/systemd/tenantry.service, dst: /usr/lib/systemd/system/tenantry.service}
      - {src: deploy/tenantry.example.yaml, dst: /usr/share/doc/tenantry/}
      - {src: docs/*.md, dst: /usr/share/doc/tenantry/docs/}
      - {src: DESIGN.md, dst: /usr/share/doc/tenantry/}
      - {src: deploy/create-certificates, dst: /usr/share/doc/tenantry/deploy/}
      - {src: deploy/monitoring/alerts.yaml, dst: /usr/share/doc/tenantry/deploy/monitoring/}
      - {src: bin/LICENSES, dst: /usr/share/doc/tenantry/copyright}
      - {src: bin/completions/tenantry.bash, dst: /usr/share/bash-completion/completions/tenantry}
      - {src: bin/completions/_tenantry, dst: /usr/share/zsh/vendor-completions/_tenantry}
      - {src: bin/completions/tenantry.fish, dst: /usr/share/fish/vendor_completions.d/}

dockers_v2:
  - images: [ghcr.io/tenantry/tenantry]
    tags: ["{{.Version}}", "{{if not .Prerelease}}latest{{end}}"]
    dockerfile: deploy/Dockerfile
    build_args: {VERSION: "{{.Summary}}", COMMIT: "{{.FullCommit}}"}
    extra_files: [Makefile, go.mod, go.sum, cache, cluster, cmd, deploy/release/licenses, proto,
      rpc, shard, subscriber]

sboms:
  - artifacts: binary
    documents: ["{{.ArtifactName}}_{{.Os}}_{{.Arch}}.cdx.json"]
    # The command runs in dist, and inherits no variable of Go.
    cmd: ../bin/cyclonedx-gomod
    args: [app, -json, -licenses, -main, cmd/tenantry, -output, $document, ..]
    env: ["GOOS={{.Os}}", "GOARCH={{.Arch}}", CGO_ENABLED=0, GOFLAGS=-tags=grpcnotrace,
      GOTOOLCHAIN=go1.27.5]

release: {prerelease: auto} # a release candidate does not become the latest release

checksum: {name_template: checksums.txt}
changelog: {disable: true} # CHANGELOG.md is written for readers
