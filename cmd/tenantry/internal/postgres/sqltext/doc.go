// Package sqltext splits the SQL of a configuration into tokens, by the rules of PostgreSQL. It
// finds the mistakes that need no database, and makes sure that a text stays within the brackets
// that a larger statement puts around it. The package keeps no state.
//
//	sqltext.go          tokens, and the test of a user's text
//	quote.go, rows.go   SQL from names, constants, and the expressions of entries
//	reads.go            the tables and columns that a text may read, also by a star
//	clock.go            the functions and constants that read the clock
//	moment.go           the forms that a time can follow, such as ends_at + interval '1 day' > now()
package sqltext
