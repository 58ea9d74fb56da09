// Command goreleaser checks .goreleaser.yaml for unknown keys and wrong types, and makes the .deb that
// it describes from bin/tenantry. It does so with the packages of GoReleaser, because GoReleaser
// itself takes minutes to build.
//
//	go run . REPOSITORY FILE.deb VERSION
package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/goreleaser/goreleaser/v2/pkg/config"
	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
)

func main() {
	if err := pack(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, ".goreleaser.yaml:", err)
		os.Exit(1)
	}
}

func pack(repository, target, version string) error {
	if err := os.Chdir(repository); err != nil {
		return err
	}
	project, err := config.Load(".goreleaser.yaml")
	if err != nil {
		return err
	}
	p := project.NFPMs[0]
	contents := files.Contents{{Source: "bin/tenantry", Destination: "/usr/bin/tenantry"}}
	for _, c := range p.Contents {
		contents = append(contents, &files.Content{
			Source: c.Source, Destination: c.Destination, Type: c.Type,
			FileInfo: &files.ContentFileInfo{Group: c.FileInfo.Group, Mode: c.FileInfo.Mode},
		})
	}
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: project.ProjectName, Version: version, Arch: runtime.GOARCH, Maintainer: p.Maintainer,
		Description: p.Description, Homepage: p.Homepage, License: p.License,
		Overridables: nfpm.Overridables{
			Contents: contents,
			Scripts:  nfpm.Scripts(p.Scripts),
			Deb:      nfpm.Deb{Predepends: p.Deb.Predepends},
		},
	})
	if err := nfpm.PrepareForPackager(info, "deb"); err != nil {
		return err
	}
	f, err := os.Create(target)
	if err != nil {
		return err
	}
	return errors.Join(deb.Default.Package(info, f), f.Close())
}
