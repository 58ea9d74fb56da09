package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
)

// listenKeys returns the keys whose port may be a placeholder.
func listenKeys() (all []string) {
	for key := range strictyaml.Keys(new(Listen)) {
		all = append(all, "listen."+key.Path)
	}
	return all
}

// cutPort splits an address after its last colon. Without one, it returns two empty texts.
func cutPort(address string) (start, port string) {
	colon := strings.LastIndex(address, ":")
	if colon < 0 {
		return "", ""
	}
	return address[:colon+1], address[colon+1:]
}

// expandPort replaces the placeholder in an address such as :${PORT}. Its errors do not quote the
// variable's value, because a wrong name may lead to a secret.
func expandPort(address string, named map[string]string) (string, error) {
	if !strings.Contains(address, "$") {
		return address, nil
	}
	start, port := cutPort(address)
	name := variableOf(port)
	if name == "" || strings.Contains(start, "$") {
		return "", errors.New(`has a $, but only the whole port may be a variable; write ":${PORT}" ` +
			`or "127.0.0.1:${PORT}"`)
	}
	port, err := valueOf(name, named)
	if err != nil {
		return "", err
	}
	if !isPort(port) {
		return "", fmt.Errorf("needs a port in the variable %s; set it to a number such as 8080, up "+
			"to 65535", name)
	}
	return start + port, nil
}

// expandListener expands the port of a key. It takes the key's own variable, or else the file.
func expandListener(d strictyaml.Document, key string, named, set map[string]string) {
	n := member(d, key)
	own := Variable(key)
	var err error
	if set[own] == "" {
		n.Value, err = expandPort(n.Value, named)
		if err != nil {
			d.Reject(n, key, "%v", err)
		}
		return
	}
	if strings.Contains(n.Value, "$") {
		strictyaml.Remove(d.Root, strings.Split(key, ".")...)
	}
	set[own], err = expandPort(set[own], named)
	if err != nil {
		d.Variable(own, key, "%v", err)
	}
}
