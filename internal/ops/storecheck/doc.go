// Package storecheck is the command "dunlin check-store": it finds the directory and the keys of a stopped server, has
// engine/jetstream check or repair the files, and prints the result.
package storecheck
