package config

import (
	"os"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Files returns the paths of all files that a valid configuration names, also those in its kinds
// file.
func (c *Config) Files() []string {
	var files []string
	for key := range strictyaml.Keys(c) {
		file, _ := reflect.TypeAssert[File](key.Value)
		if f, ok := reflect.TypeAssert[FileOrURL](key.Value); ok && !f.isURL() {
			file = File(f)
		}
		if file != "" {
			files = append(files, string(file))
		}
	}
	files = append(files, c.Origin.Headers.Files()...)
	set, err := c.Kinds.Set()
	if err != nil {
		return files // the kinds file has changed since the check
	}
	for _, kind := range set.Kinds() {
		files = append(files, kind.Headers().Files()...)
	}
	return files
}

// peek parses a file that another function checks. It does not read a pipe, which has its text only
// once.
func peek(file File) strictyaml.Document {
	var data []byte
	if isRegular(file) {
		data, _ = Read(file)
	}
	return strictyaml.Parse(string(file), data)
}

// Resembles reports whether a file has a section of a configuration. A kinds file and a tokens file
// have a list instead.
func Resembles(file string) bool {
	root := peek(File(file)).Root
	for f := range reflect.TypeFor[Config]().Fields() {
		if strictyaml.Member(root, f.Tag.Get("yaml")).Kind == yaml.MappingNode {
			return true
		}
	}
	return false
}

// LoadWithKinds is [Load] with other kinds, unless source is empty. Source is a preset or a kinds
// file. Without file, it may also be a configuration. It ignores the sections that only a
// serving node needs.
func LoadWithKinds(file, source string, environ []string) (*Config, error) {
	preset := typed.Word(source)
	isPreset := slices.Contains(kinds.Presets(), preset)
	if file == "" && !isPreset && Resembles(source) {
		return forOrigin().Load(source, environ)
	}
	if preset == kinds.SaaS || preset == kinds.Postgres { // they change the defaults of other keys
		environ = append(slices.Clip(environ), Variable("kinds.preset")+"="+preset)
	}
	c, err := forOrigin().Load(file, environ)
	if err != nil || source == "" {
		return c, err
	}
	c.Kinds.Preset, c.Kinds.File = preset, File(source)
	if _, err := os.Stat(source); isPreset || err != nil && !strings.ContainsAny(source, "./") {
		c.Kinds.File = "" // a misspelled preset gets the list of presets
	}
	return c, nil
}
