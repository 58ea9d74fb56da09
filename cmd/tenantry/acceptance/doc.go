// Package acceptance tests the real binary beside the programs of its users, as the manual sets
// them up. It has only test files, and the package nodetest starts their nodes. Make runs them:
//
//	make guest            an application notices nothing of Tenantry in its database
//	make postgres-guide   the recipes of the manual, and the schemas of frameworks
//	make proxies          the gateway behind nginx and Caddy
//	make drill            the decisions that ordinary events cost
//	make sweep            slips in the manual's files that turn a no into a yes
//
// Each target selects its tests by name, so a new test must match a pattern in the Makefile.
//
// The folder knex has the migrations for "make guest". The scripts in guides follow the pages of
// the manual command by command, for "make guides" and "make postgres-guide".
package acceptance
