// Package output has what the commands of dunlin share when they print: colours, a progress bar, JSON, and the
// escaping of names that users have chosen.
//
// Concurrency: a ProgressBar belongs to one goroutine at a time. Everything else is stateless.
package output
