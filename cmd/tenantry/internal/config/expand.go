package config

import (
	"errors"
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
		"and redis.addresses, and as a port in listen"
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

// variableOf returns NAME if the whole text is ${NAME}, or else "".
func variableOf(text string) string {
	match := placeholder.FindStringSubmatch(text)
	if match == nil || match[0] != strings.TrimSpace(text) {
		return ""
	}
	return match[1]
}

// namedVariables returns the variables that placeholders name, with their values.
func (o Options) namedVariables(d strictyaml.Document, set map[string]string) map[string]string {
	texts := []string{o.Database, o.OtherDatabase}
	for _, key := range expandedKeys() {
		for _, n := range elements(member(d, key)) {
			texts = append(texts, n.Value)
		}
	}
	for _, key := range listenKeys() {
		_, ofFile := cutPort(member(d, key).Value)
		_, ofVariable := cutPort(set[Variable(key)])
		texts = append(texts, ofFile, ofVariable)
	}
	named := map[string]string{}
	for _, text := range texts {
		name := variableOf(text)
		if name != "" {
			named[name] = strings.TrimSpace(set[name])
		}
	}
	return named
}

// valueOf returns the value of a variable that a placeholder names.
func valueOf(name string, named map[string]string) (string, error) {
	if named[name] == "" {
		return "", fmt.Errorf("needs the variable %s, which is not set or empty; set it", name)
	}
	return named[name], nil
}

// wantsVariable reports whether a URL is a placeholder, or an attempt at one.
func wantsVariable(url string) bool { return variableOf(url) != "" || strings.HasPrefix(url, "$") }

// expandURL returns the value of a URL for which wantsVariable is true.
func expandURL(url string, named map[string]string) (string, error) {
	name := variableOf(url)
	if name == "" {
		return "", errors.New("begins with $, but is not ${NAME} alone; put the whole URL into one " +
			"variable, and write its name in braces")
	}
	return valueOf(name, named)
}

// expand replaces the placeholders of a key with the named variables. A key that its own variable
// overrides needs none of them.
func expand(d strictyaml.Document, key string, named, set map[string]string) {
	value := member(d, key)
	if key == keyAddresses && variableOf(value.Value) != "" { // it stands for the whole list
		value.Content = []*yaml.Node{strictyaml.Clone(value)}
		value.Kind = yaml.SequenceNode
	}
	isOverridden := set[Variable(key)] != "" || set[Variable(key+"_file")] != ""
	for _, n := range elements(value) {
		if !wantsVariable(n.Value) {
			continue
		}
		name := variableOf(n.Value)
		url, err := expandURL(n.Value, named)
		switch {
		case isOverridden:
		case err != nil:
			d.Reject(n, key, "%v", err)
		case key == keyAddresses:
			d.SubstituteElement(value, n, name, splitAddresses(url))
			continue
		default:
			d.Substitute(n, name, url)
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
		if slices.Contains(listenKeys(), key.Path) { // an address never stays text
			continue
		}
		isLiteral := func(n *yaml.Node) bool {
			isExpanded := variableOf(n.Value) != "" && slices.Contains(expandedKeys(), key.Path)
			return placeholder.MatchString(n.Value) && !isExpanded
		}
		if slices.ContainsFunc(elements(member(d, key.Path)), isLiteral) {
			all = append(all, fmt.Sprintf("%s is taken literally, because %s; set %s instead",
				key.Path, placeholderRule, Variable(key.Path)))
		}
	}
	return all
}
