// Package remote is how the commands of dunlin reach a running server: over its monitoring port.
package remote
