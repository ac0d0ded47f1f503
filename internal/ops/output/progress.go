package output

import (
	"fmt"
	"os"
	"strings"
	"time"

	"dunlin/internal/ops/logging"
)

// ProgressBar shows the progress of a command on a terminal.
type ProgressBar struct {
	to    *os.File
	room  int // columns of the terminal, 0 if there is none
	shown time.Time
}

// NewProgressBar returns a bar that draws nothing unless to is a terminal.
func NewProgressBar(to *os.File) *ProgressBar {
	columns, _ := logging.Size(to)
	return &ProgressBar{to: to, room: columns}
}

// Show draws the bar, at most ten times per second.
func (b *ProgressBar) Show(done, all uint64, text string) {
	if b.room == 0 || time.Since(b.shown) < 100*time.Millisecond || all == 0 {
		return
	}
	b.shown = time.Now()
	line := []rune(text)
	if width := min(b.room-len(line)-4, 40); width >= 5 {
		full := int(float64(min(done, all)) / float64(all) * float64(width))
		line = []rune("[" + strings.Repeat("#", full) + strings.Repeat(".", width-full) + "] " + text)
	}
	fmt.Fprintf(b.to, "\r%s\x1b[K", string(line[:min(len(line), b.room-1)]))
}

// Clear erases the bar.
func (b *ProgressBar) Clear() {
	if !b.shown.IsZero() {
		fmt.Fprint(b.to, "\r\x1b[K")
	}
}
