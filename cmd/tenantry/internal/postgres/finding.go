package postgres

// Finding is a fault of a set-up. Packages check and outbox both report them.
type Finding struct {
	// Kind is empty if the finding concerns no single kind.
	Kind string `json:"kind,omitempty"`
	// Place is the line of the file.
	Place string `json:"place,omitempty"`
	Text  string `json:"text"`
	// IsNote marks something that may be intended.
	IsNote bool `json:"note,omitempty"`
}

// The advice for a table or a column of an entry that does not exist.
const (
	TableAdvice  = `correct its name or the search_path; capitals need two pairs of quotes: '"User"'`
	ColumnAdvice = `correct its name; capitals need quotes: changed."userId"`
)
