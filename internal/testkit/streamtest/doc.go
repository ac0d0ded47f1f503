// Package streamtest runs the streams of one server, or of a cluster, for tests: on disks in memory that crash and fail,
// and over a network that loses frames. Clusters need the clock of testing/synctest.
package streamtest
