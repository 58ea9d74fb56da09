// Package acceptance tests the real binary beside the programs of its users, as the manual sets
// them up. It has only test files, and the package nodetest starts their nodes. Make runs them:
//
//	make acceptance PART=guest      an application notices nothing of Tenantry in its database
//	make acceptance PART=postgres   the recipes of the manual, and the schemas of frameworks
//	make acceptance PART=proxies    the gateway behind nginx and Caddy
//	make acceptance PART=sweep      slips in the manual's files that turn a no into a yes
//	make drill                      the decisions that ordinary events cost
//
// Each selects its tests by name, so a new test must match a pattern in .ci/parts/acceptance.
//
// The folder knex has the migrations for the part guest. The scripts in guides follow the pages of
// the manual command by command, for "make guides" and the part postgres.
package acceptance
