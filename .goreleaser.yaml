# "goreleaser release" publishes the tag of the current commit. CONTRIBUTING.md has the steps. "make
# packages" and "make image" check this file without GoReleaser.
version: 2
project_name: tenantry

before:
  hooks: [make release-files]

builds:
  - main: ./cmd/tenantry
    env: [CGO_ENABLED=0, GOTOOLCHAIN=go1.27.5]
    flags: [-trimpath, -tags=grpcnotrace, -buildvcs=false] # like "make build"
    ldflags: ["-X main.version={{.Summary}} -X main.commit={{.FullCommit}}"]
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
      - {src: bin/LICENSES, dst: /usr/share/doc/tenantry/copyright}
      - {src: bin/completions/tenantry.bash, dst: /usr/share/bash-completion/completions/tenantry}
      - {src: bin/completions/_tenantry, dst: /usr/share/zsh/vendor-completions/_tenantry}
      - {src: bin/completions/tenantry.fish, dst: /usr/share/fish/vendor_completions.d/}

dockers_v2:
  - images: [ghcr.io/tenantry/tenantry]
    tags: ["{{.Version}}", latest]
    dockerfile: deploy/Dockerfile
    build_args: {VERSION: "{{.Summary}}", COMMIT: "{{.FullCommit}}"}
    extra_files: [Makefile, go.mod, go.sum, cache, cluster, cmd, deploy/release/licenses, proto,
      rpc, shard, subscriber]

sboms:
  - artifacts: binary
    documents: ["{{.ArtifactName}}_{{.Os}}_{{.Arch}}.cdx.json"]
    cmd: go
    args: [run, github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0, app, -json,
      -licenses, -main, cmd/tenantry, -output, $document, .]

checksum: {name_template: checksums.txt}
changelog: {disable: true} # CHANGELOG.md is written for readers
