package config

import (
	"encoding"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/strictyaml"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// Reference writes a Markdown table for each section, with a row for each key: its type, bounds,
// default, variable, and description.
func Reference(w io.Writer) error {
	var b strings.Builder
	v := reflect.ValueOf(Default()).Elem()
	for i := range v.NumField() {
		tag := v.Type().Field(i).Tag
		if tag.Get("yaml") == "" {
			continue
		}
		fmt.Fprintf(&b, "### %s\n\n%s.\n\n", tag.Get("yaml"), capitalize(tag.Get("doc")))
		b.WriteString("| key | value | default | meaning |\n| --- | --- | --- | --- |\n")
		writeRows(&b, v.Field(i), tag.Get("yaml"))
		b.WriteByte('\n')
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeRows writes a row for each key of a section. The keys of nested sections follow in place,
// and the keys of a mapping below it.
func writeRows(b *strings.Builder, section reflect.Value, path string) {
	for i := range section.NumField() {
		field, value := section.Type().Field(i), section.Field(i)
		if field.Tag.Get("yaml") == "" {
			continue // not a key
		}
		key := path + "." + field.Tag.Get("yaml")
		if value.Kind() == reflect.Struct {
			writeRows(b, value, key)
			continue
		}
		fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", key, valueText(value.Type(), field.Tag),
			defaultText(value), field.Tag.Get("doc"))
		if value.Type() == reflect.TypeFor[map[string]Override]() {
			writeRows(b, reflect.New(value.Type().Elem()).Elem(), key+".TENANT")
		}
		if value.Type() == reflect.TypeFor[[]Route]() {
			writeRows(b, reflect.New(value.Type().Elem()).Elem(), key+"[]")
		}
	}
}

// valueText describes the allowed values.
func valueText(t reflect.Type, tag reflect.StructTag) string {
	if words := tag.Get("oneof"); words != "" {
		return "`" + strings.ReplaceAll(words, "|", "`, `") + "`"
	}
	if low, high := tag.Get("min"), tag.Get("max"); low != "" || high != "" {
		return low + " to " + high // the bounds show the type
	}
	return typeText(t)
}

func typeText(t reflect.Type) string {
	switch reflect.Zero(t).Interface().(type) {
	case Address:
		return "host:port"
	case RedisAddress:
		return "host:port or URL"
	case File:
		return "file"
	case URL, PostgresURL:
		return "URL"
	case FileOrURL:
		return "file or URL"
	case Secret, GossipKey:
		return "secret"
	case Size, *Size:
		return "size"
	case time.Duration:
		return "duration"
	case kinds.Overrides:
		return "map of kinds"
	case strictyaml.Texts:
		return "text or list"
	case Route:
		return "route"
	case kinds.Headers:
		return "map of headers"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return typeText(t.Elem())
	case reflect.Slice:
		return "list of " + typeText(t.Elem())
	case reflect.Map:
		return "map of tenants"
	case reflect.Bool:
		return "`true`, `false`"
	case reflect.Int:
		return "whole number"
	case reflect.Float64:
		return "number"
	}
	return "text"
}

// defaultText writes a default as it appears in a file. It is empty for an empty value.
func defaultText(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case time.Duration:
		return code(durationText(x))
	case encoding.TextMarshaler:
		if v.Kind() == reflect.Pointer {
			return ""
		}
		text, _ := x.MarshalText()
		return code(string(text))
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Map:
		return ""
	case reflect.Slice:
		if v.Len() == 0 {
			return ""
		}
		return code(strings.ReplaceAll(fmt.Sprint(v.Interface()), " ", ", "))
	}
	return code(fmt.Sprint(v.Interface()))
}

// durationText writes 15m0s as 15m.
func durationText(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

func code(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

func capitalize(s string) string { return strings.ToUpper(s[:1]) + s[1:] }
