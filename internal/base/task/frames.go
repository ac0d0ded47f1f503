package task

import (
	_ "embed"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"
	"unicode"
)

// exclusive has a line for each file with functions that others may be waiting for: its path, and their names.
//
//go:embed exclusive.txt
var exclusive string

// interrupted returns the calls from the current panic up to the nearest Contain or, if that is nearer, to the function
// last. They are innermost first. Their files are relative to the root of this module if they belong to it.
func interrupted(last string) (list []runtime.Frame) {
	callers := make([]uintptr, 64)
	n := runtime.Callers(1, callers)
	for ; n == len(callers); n = runtime.Callers(1, callers) {
		callers = make([]uintptr, 2*n)
	}
	frames := runtime.CallersFrames(callers[:n])
	self, more := frames.Next()
	root := strings.TrimSuffix(self.File, "internal/base/task/frames.go")
	contain := strings.TrimSuffix(self.Function, "interrupted") + "(*Group).Contain"
	for panicking := false; more; {
		var f runtime.Frame
		if f, more = frames.Next(); f.Function == contain {
			break
		}
		if panicking {
			f.File = strings.TrimPrefix(f.File, root)
			if list = append(list, f); f.Function == last {
				break
			}
		}
		panicking = panicking || f.Function == "runtime.gopanic"
	}
	return list
}

// firstExclusive returns the first function of frames that others may be waiting for, or "".
func firstExclusive(frames []runtime.Frame) string {
	names := map[string][]string{}
	for line := range strings.Lines(exclusive) {
		if words := strings.Fields(line); len(words) > 0 {
			names[words[0]] = words[1:]
		}
	}
	for _, f := range frames {
		// A sync.Once would count as done. A log handler has its own locks, and is needed to report the panic.
		if strings.HasPrefix(f.Function, "sync.") || strings.HasPrefix(f.Function, "log/slog.") {
			return f.Function
		}
		// The name of a closure contains that of its function, among those of the functions into which that was inlined.
		for word := range strings.FieldsFuncSeq(f.Function, separates) {
			if slices.Contains(names[f.File], word) {
				return f.Function
			}
		}
	}
	return ""
}

func separates(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// origin is the line that has panicked, outside the runtime.
func origin(frames []runtime.Frame) string {
	for _, f := range frames {
		if !strings.HasPrefix(f.Function, "runtime.") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
	return "an unknown place"
}

// describe formats frames as one line of the log.
func describe(frames []runtime.Frame) string {
	var calls []string
	for _, f := range frames {
		calls = append(calls, fmt.Sprintf("%s (%s:%d)", path.Base(f.Function), path.Base(f.File), f.Line))
	}
	return strings.Join(calls, " < ")
}
