// Package config reads the configuration of a node.
//
// Each source overrides the one before it:
//
//  1. the defaults
//  2. the file
//  3. REDIS_HOST, REDIS_PORT, REDIS_USERNAME, and REDIS_PASSWORD
//  4. the variable of each key: TENANTRY_LISTEN_RPC sets listen.rpc
//
// Commas separate the elements of a list. A mapping such as limits.overrides is written as in the
// file: {acme: {tenant_bytes: 64MiB}}. An empty variable counts as unset. A variable with a
// password or token also overrides the file that the configuration names for that secret.
//
// The file may write ${NAME} as the whole value of origin.url, of origin.postgres.url, and of an
// address of Redis. [Options] leave out the keys that a command does not need. Both change the
// parsed file before it is decoded, so all later checks see only the effective values.
//
// An unknown variable that begins with TENANTRY_ is a problem. Exceptions are TENANTRY_SERVER,
// TENANTRY_TOKEN, and TENANTRY_CA, which belong to the command line, TENANTRY_NODES and
// TENANTRY_URL, which belong to applications, and those that Kubernetes sets for Services whose
// names begin with tenantry. [Load] reports all problems at once, each with its place and key, and
// how to fix it.
//
// The structs are the reference of all keys: their tags hold the description, the unit, and the
// bounds. [Show] and [Example] use them. The package keeps no state and starts no goroutines. It
// reads files only in [Load], [Config.Files], [Kinds.Set], [Redis.Secret], [Origin.Secret],
// [BearerToken], and [ClientTLS.Load].
package config
