package cache

import "fmt"

// AmbiguousError is the cause of a [FaultError] if a query has rows with different values for one
// key. It names no address and no value, so callers may see it.
type AmbiguousError struct{ Kind, Key string }

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("kind %s has several rows for the key %.80q, with different documents; "+
		"if each has a part of a list, group them, as with array_agg(permission order by permission) "+
		"as permissions; otherwise delete the wrong row, or make the query return one", e.Kind, e.Key)
}
