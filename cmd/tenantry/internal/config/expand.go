package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// placeholder matches ${NAME}.
var placeholder = regexp.MustCompile(`\$\{([A-Za-z_]\w*)}`)

const (
	keyAddresses = "redis.addresses"

	placeholderRule = "${NAME} works only as the whole value of origin.url, origin.postgres.url, " +
		"and redis.addresses"
)

// expandedKeys returns the keys whose value may be a placeholder.
func expandedKeys() []string { return []string{"origin.url", "origin.postgres.url", keyAddresses} }

func member(d strictyaml.Document, key string) *yaml.Node {
	return strictyaml.Member(d.Root, strings.Split(key, ".")...)
}

// elements returns the elements of a list, or else the node itself.
func elements(n *yaml.Node) []*yaml.Node {
	if n.Kind == yaml.SequenceNode {
		return n.Content
	}
	return []*yaml.Node{n}
}

// variableOf returns NAME if the whole value is ${NAME}, or else "".
func variableOf(n *yaml.Node) string {
	match := placeholder.FindStringSubmatch(n.Value)
	if match == nil || match[0] != strings.TrimSpace(n.Value) {
		return ""
	}
	return match[1]
}

// namedVariables returns the variables that the placeholders of a file name, with their values.
func namedVariables(d strictyaml.Document, set map[string]string) map[string]string {
	named := map[string]string{}
	for _, key := range expandedKeys() {
		for _, n := range elements(member(d, key)) {
			if name := variableOf(n); name != "" {
				named[name] = strings.TrimSpace(set[name])
			}
		}
	}
	return named
}

// expand replaces the placeholders of a key with the named variables. A key that its own variable
// overrides needs none of them.
func expand(d strictyaml.Document, key string, named, set map[string]string) {
	value := member(d, key)
	if key == keyAddresses && variableOf(value) != "" { // it stands for the whole list
		value.Content = []*yaml.Node{strictyaml.Clone(value)}
		value.Kind = yaml.SequenceNode
	}
	isOverridden := set[Variable(key)] != "" || set[Variable(key+"_file")] != ""
	for _, n := range elements(value) {
		name := variableOf(n)
		switch {
		case name == "" && !strings.HasPrefix(n.Value, "$"):
			continue
		case isOverridden:
		case name == "":
			d.Reject(n, key, "begins with $, but is not ${NAME} alone; put the whole URL into one "+
				"variable, and write its name in braces")
		case named[name] == "":
			d.Reject(n, key, "needs the variable %s, which is not set or empty; set it", name)
		case key == keyAddresses:
			d.SubstituteElement(value, n, name, splitAddresses(named[name]))
			continue
		default:
			d.Substitute(n, name, named[name])
			continue
		}
		strictyaml.Remove(d.Root, strings.Split(key, ".")...)
	}
}

// splitAddresses splits a list at its commas. A single URL may have commas in its password.
func splitAddresses(text string) []string {
	if strings.Count(text, "://") == 1 {
		return []string{text}
	}
	return strings.Split(text, ",")
}

// literalPlaceholders warns of the placeholders that stay text. A password may look like one, so
// they are no problems, and the warnings do not quote them.
func literalPlaceholders(d strictyaml.Document) (all []string) {
	for key := range strictyaml.Keys(new(Config)) {
		isLiteral := func(n *yaml.Node) bool {
			isExpanded := variableOf(n) != "" && slices.Contains(expandedKeys(), key.Path)
			return placeholder.MatchString(n.Value) && !isExpanded
		}
		if slices.ContainsFunc(elements(member(d, key.Path)), isLiteral) {
			all = append(all, fmt.Sprintf("%s is taken literally, because %s; set %s instead",
				key.Path, placeholderRule, Variable(key.Path)))
		}
	}
	return all
}
