package near

// maxVacancies limits the vacancies of a shelf. Beyond it, callers read the new values.
const maxVacancies = 1024

// place names an entry of a tenant in the node's spelling.
type place struct {
	tenant *tenant
	entry
}

// vacancy stands for the deleted copies of an entry. A node sends the new value as soon as it may
// be kept, and only the processes that had a copy take it.
type vacancy struct {
	keys []string // in the callers' spellings
	// seen is the digest of the answers that callers have got since, or 0 without any.
	seen uint64
}

// admits reports whether a value may fill the vacancy. A read can overtake the drops, so any value
// but the one that callers have seen may be older.
func (v vacancy) admits(digest uint64) bool { return v.seen == 0 || v.seen == digest }

// vacancies has the recent ones.
type vacancies map[place]vacancy

func (v vacancies) add(p place, next vacancy) {
	if len(v) >= maxVacancies {
		clear(v)
	}
	v[p] = next
}

// take ends a vacancy, and returns it.
func (v vacancies) take(p place) vacancy {
	old := v[p]
	delete(v, p)
	return old
}

// noteAnswer lets the vacancy of an entry wait for the value of an answer, which has deleted the
// copies with some keys. Results come in any order, so two different ones end the vacancy.
func (v vacancies) noteAnswer(p place, deleted []string, digest uint64) {
	old := v.take(p)
	if len(deleted) > 0 {
		old = vacancy{keys: deleted}
	}
	if len(old.keys) > 0 && digest != 0 && old.admits(digest) {
		v.add(p, vacancy{old.keys, digest})
	}
}
