// Package measure holds the benchmarks of the whole product, and the tests that measure the memory
// and the open files of a node. It has only test files.
//
// A node is a process of the real binary, which the package nodetest builds and starts. NODE_BINARY
// names another binary, such as an earlier release. Redis is real, too. Origins and most clients
// run in the process of the test. Only the benchmarks that look inside a node link its code.
//
// Most benchmarks compare a node with a yardstick that runs beside it. Each iteration measures one
// round of both, and the results are medians over all iterations. "make bench" sets the number of
// iterations and prints a table. CPU time and peak memory come from /proc, so they need Linux.
//
// "make bench SMALL=1" only checks that the benchmarks work. Each case runs once with -short, which
// lowers the costly sizes and times. A wrong answer or a missing result fails. The figures mean
// nothing, so the run prints none and judges no goal. Measure in full if a figure may have changed.
//
// A whole day needs simulated time, so that benchmark is TestWholeDay in the package node.
//
// The script run is "make bench". The script report prints its table, and the file rows lists the
// rows without a goal. With PAIRS, the script beside runs the benchmarks of this tree and of the
// previous release in turn. The benchmarks build the programs in casbin, cost, and fleet, and run
// the one in rails. "make eviction" runs the one in eviction. A program that imports a peer has its
// own go.mod. Peers that are servers start in servers_test.go.
package measure
