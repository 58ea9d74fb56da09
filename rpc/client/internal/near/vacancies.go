package near

// maxVacancies limits the vacancies of a shelf. Beyond it, callers read the new values.
const maxVacancies = 1024

// place names an entry of a tenant in the node's spelling.
type place struct {
	tenant *tenant
	entry
}

// vacancies has the callers' keys of the copies that recent drops have deleted. A node sends the
// new value as soon as it has one, and only the processes that had a copy take it.
type vacancies map[place][]string

func (v vacancies) add(p place, keys []string) {
	if len(v) >= maxVacancies {
		clear(v)
	}
	v[p] = keys
}

// take ends a vacancy, and returns its keys.
func (v vacancies) take(p place) []string {
	keys := v[p]
	delete(v, p)
	return keys
}
