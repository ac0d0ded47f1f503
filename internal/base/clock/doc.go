// Package clock provides a time that runs evenly when the system's clock jumps, and one timer for any number of
// deadlines.
//
// Concurrency: any goroutine may use a Clock or a Scheduler. A Heap belongs to one goroutine at a time.
package clock
