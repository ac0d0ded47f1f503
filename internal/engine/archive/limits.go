package archive

import (
	"bytes"
	"fmt"
	"io"
)

// Limits bound the memory that reading takes. An archive is compressed, so a few bytes of it can stand for gigabytes.
// 0 means that only the limits of this package apply.
type Limits struct {
	MessageBytes int // header and payload of one message
	// ConsumerBytes is the memory that all consumers together may take, in addition to consumersFree.
	ConsumerBytes int64
}

const (
	bodyMax  = 1 << 30
	stateMax = 1 << 20 // the state has neither subjects nor deleted sequences

	// The memory of consumers is estimated from their text before it is parsed. Beyond consumersFree, it has to be
	// backed by bytes that have really arrived. Unacknowledged messages need about 20 times their compressed size.
	consumersFree  = 16 << 20
	consumersRatio = 256
	valueBytes     = 32 // for each name and value in JSON
	positionsRatio = 16 // for the positions of the older format, which has three bytes for a message

	// The older format has much that is not stored, and so counts towards no limit of the account: an index, erased
	// messages, other files. Checksums and random bytes keep real archives far below this ratio.
	skippedFree  = 64 << 20
	skippedRatio = 256
)

// SizeError means that a message is larger than Limits.MessageBytes.
type SizeError struct{ Seq, Bytes uint64 }

func (e *SizeError) Error() string { return fmt.Sprintf("message %d has %d bytes", e.Seq, e.Bytes) }

// budget counts the compressed bytes that were read, and the memory that consumers take.
type budget struct {
	Limits
	from            io.Reader
	received, spent int64

	expanded, messages int64 // decompressed bytes of the older format, and those of messages among them
}

func (b *budget) Read(p []byte) (int, error) {
	n, err := b.from.Read(p)
	b.received += int64(n)
	return n, err
}

// expansion reads a decompressed archive. It fails once the time for that is out of proportion to what has arrived and to
// what is stored.
type expansion struct {
	from io.Reader
	*budget
}

func (e *expansion) Read(p []byte) (int, error) {
	if e.expanded-2*e.messages > skippedFree+skippedRatio*e.received { // the index repeats the subjects
		return 0, damaged("apart from its messages, it expands to more than %d times its size", skippedRatio)
	}
	n, err := e.from.Read(p)
	e.expanded += int64(n)
	return n, err
}

// checkMessage is called before a message is read.
func (b *budget) checkMessage(seq, size uint64) error {
	if size > bodyMax || b.MessageBytes > 0 && size > uint64(b.MessageBytes) {
		return &SizeError{seq, size}
	}
	return nil
}

// spend accounts for a piece of a consumer.
func (b *budget) spend(memory int) error {
	b.spent += int64(memory)
	switch over := b.spent - consumersFree; {
	case b.ConsumerBytes > 0 && over > b.ConsumerBytes:
		return fmt.Errorf("its consumers need more than %d bytes of memory; raise the account's limit, or make a backup without consumers",
			consumersFree+b.ConsumerBytes)
	case over > consumersRatio*b.received:
		return damaged("its consumers are more than %d times as large as the archive", consumersRatio)
	}
	return nil
}

func costOfJSON(text []byte) int {
	return len(text) + valueBytes*(bytes.Count(text, []byte{':'})+bytes.Count(text, []byte{','}))
}

func costOfPositions(text []byte) int { return positionsRatio * len(text) }
