package eventcheck

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/kinds"
)

// renamed returns an expression for the data with the names that the kinds read, such as roleId for
// role_id. It is empty if the data has these names, or none that resembles them.
func (g *guesser) renamed(data string) string {
	objects := []string{data}
	if after, rest, ok := strings.Cut(data, " != null ? "); ok { // from images
		objects = []string{after, strings.TrimPrefix(rest, after+" : ")}
	}
	seen := map[string][]string{} // selectors by simplified name
	for _, m := range g.members {
		s := strings.TrimPrefix(m.path, m.parent)
		if slices.Contains(objects, m.parent) && !slices.Contains(seen[m.name], s) {
			seen[m.name] = append(seen[m.name], s)
		}
	}
	names := g.eventMembers()
	style := styleOf(names, seen)
	var entries []string
	differs := false
	for _, name := range names {
		selectors := slices.Sorted(slices.Values(seen[simplify(name)]))
		differs = differs || len(selectors) > 0 && !slices.Contains(selectors, selector(name))
		if len(selectors) == 0 {
			selectors = []string{selector(style(name))}
		}
		entries = append(entries, "?"+strconv.Quote(name)+": "+firstOf(objects, selectors))
	}
	if !differs {
		return ""
	}
	return "{" + strings.Join(entries, ", ") + "}"
}

// firstOf returns an optional value: the first member that exists.
func firstOf(objects, selectors []string) (expression string) {
	for _, object := range objects {
		for _, s := range selectors {
			member := object + s[:1] + "?" + s[1:]
			if expression == "" {
				expression = member
			} else {
				expression += ".or(" + member + ")"
			}
		}
	}
	return expression
}

// eventMembers returns the members of the data that the kinds read. Those of the topics in the
// samples come first. The others are there because an envelope applies to all topics.
func (g *guesser) eventMembers() (names []string) {
	var followers []*kinds.Kind
	for _, m := range g.samples {
		followers = append(followers, g.set.ForTopic(m.Topic)...)
	}
	for _, k := range append(followers, g.set.Kinds()...) {
		for _, name := range k.EventMembers() {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// styleOf returns the function that spells most of the names as they were seen. It predicts the
// spelling of members that no sample has.
func styleOf(names []string, seen map[string][]string) (style func(string) string) {
	separate := func(separator string) func(string) string {
		return func(name string) string {
			return strings.ToLower(regexp.MustCompile(`([a-z0-9])([A-Z])`).ReplaceAllString(name,
				"${1}"+separator+"${2}"))
		}
	}
	best := -1
	for _, candidate := range []func(string) string{
		func(name string) string { return name },
		separate("_"),
		separate("-"),
		func(name string) string { return strings.ToUpper(name[:1]) + name[1:] },
		func(name string) string { return strings.ToUpper(separate("_")(name)) },
	} {
		fits := 0
		for _, name := range names {
			if slices.Contains(seen[simplify(name)], selector(candidate(name))) {
				fits++
			}
		}
		if fits > best {
			style, best = candidate, fits
		}
	}
	return style
}
