package stream

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"dunlin/internal/base/packed"
	"dunlin/internal/proto/jsapi"
)

// A command is one entry of a stream's log:
//
//	0 version of the format: 1, or 2 for a KindSettings with Rules
//	1 kind
//	2 time, ns since 1970, little endian
//	10 contents, depending on the kind
const (
	commandVersion = 1
	rulesVersion   = 2 // servers that do not know Rules stop here without changing anything
	commandHead    = 10
)

// Kind says what a command does. An unknown kind stops the stream: skipping it would make replicas differ.
type Kind byte

const (
	KindAppend   Kind = 1 + iota // messages: the lengths of subject, header and body, followed by these
	KindRemove                   // sequence; 1 to overwrite the message, then optionally its Mark
	KindPurge                    // filter, sequence to stop before, number to keep
	KindSettings                 // StreamConfig as JSON, with its revision and the Rules that apply from then on
	KindNow                      // nothing but the time
	KindSeal
	KindConsumer // for core/consumer
	KindCopy     // messages of another stream, see BeginCopy
	KindWithin   // a limit on the stream's bytes that applies to a single command, and that command's kind; see Within
	KindTogether // KindAppend with batches among the messages, see AddTogether
)

// UnknownError means that a command was written by a newer version.
type UnknownError struct{ Version, Kind byte }

func (e *UnknownError) Error() string {
	return fmt.Sprintf("the log has a command of kind %d in format %d, which this version does not know; start a newer version of dunlin", e.Kind, e.Version)
}

var errCommand = errors.New("a command of the log is cut off or damaged")

// Begin starts a command in dst, which is empty apart from its capacity.
func Begin(dst []byte, kind Kind, now int64) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, commandVersion, byte(kind)), uint64(now))
}

// SetTime changes the time of a command that had to wait before it was proposed.
func SetTime(command []byte, now int64) {
	binary.LittleEndian.PutUint64(command[2:], uint64(now))
}

// AddMessage adds a message to a command of KindAppend.
func AddMessage(command, subject, header, body []byte) []byte {
	command = binary.AppendUvarint(command, uint64(len(subject)))
	command = binary.AppendUvarint(command, uint64(len(header)))
	command = binary.AppendUvarint(command, uint64(len(body)))
	command = append(command, subject...)
	command = append(command, header...)
	return append(command, body...)
}

// AddTogether adds messages that are stored either all together or not at all to a command of KindAppend, which becomes
// one of KindTogether. It writes a byte 0, which cannot be the length of a subject, the size of the messages, and the
// messages as [AddMessage] writes them. They lead to a single result: that of the last message, or of the first one
// that is refused.
func AddTogether(command, messages []byte) []byte {
	command[1] = byte(KindTogether)
	return packed.AppendBytes(append(command, 0), messages)
}

// Within appends a command with messages to dst, which is empty apart from its capacity. Messages that would make the
// stream larger than most bytes are not stored: the rest of what the account may store belongs to other streams.
func Within(dst, command []byte, most uint64) []byte {
	dst = append(dst, command[:commandHead]...)
	dst[1] = byte(KindWithin)
	return append(append(binary.AppendUvarint(dst, most), command[1]), command[commandHead:]...)
}

// Stores reports whether a command stores messages.
func Stores(command []byte) bool {
	return len(command) >= commandHead && (Kind(command[1]) == KindAppend || Kind(command[1]) == KindCopy || Kind(command[1]) == KindWithin)
}

// TimeOf is the time at which a command was proposed, ns since 1970.
func TimeOf(command []byte) int64 { return int64(binary.LittleEndian.Uint64(command[2:])) }

// Remove returns the command that removes a message.
func Remove(now int64, seq uint64) []byte {
	return append(binary.AppendUvarint(Begin(nil, KindRemove, now), seq), 0)
}

// Erase returns the command that removes the message with that body, and overwrites it.
func Erase(now int64, seq uint64, body []byte) []byte {
	b := binary.AppendUvarint(Begin(nil, KindRemove, now), seq)
	return MarkOf(body).AppendTo(append(b, 1))
}

// Mark identifies, after a crash, the commands of the log that may contain an erased message. It is short on purpose:
// it must not reveal the message.
type Mark struct {
	Size uint64
	Sum  uint8
}

func MarkOf(body []byte) Mark { return Mark{uint64(len(body)), uint8(crc32.ChecksumIEEE(body))} }

func (m Mark) AppendTo(b []byte) []byte { return append(binary.AppendUvarint(b, m.Size), m.Sum) }

// ReadMark reads what AppendTo wrote.
func ReadMark(r *packed.Reader) Mark { return Mark{r.Uint(), r.Byte()} }

// Erases reports whether a command erases a message, and which.
func Erases(command []byte) (m Mark, ok bool) {
	if len(command) < commandHead || Kind(command[1]) != KindRemove {
		return m, false
	}
	r := packed.NewReader(command[commandHead:])
	if r.Uint(); r.Byte() != 1 || r.Len() == 0 {
		return m, false
	}
	m = ReadMark(&r)
	return m, r.Err() == nil
}

// Purge returns the command that removes the messages that match filter (none: all) below the sequence before (0: no
// limit), except for the last keep of them.
func Purge(now int64, filter string, before, keep uint64) []byte {
	b := packed.AppendBytes(Begin(nil, KindPurge, now), filter)
	return binary.AppendUvarint(binary.AppendUvarint(b, before), keep)
}

// Settings returns the command that sets the stream's configuration, which has to be complete, with defaults set.
func Settings(now int64, config *jsapi.StreamConfig) ([]byte, error) {
	return RevisedSettings(now, config, 0)
}

// RevisedSettings is Settings for a configuration whose revision is known. See [Machine.Revision].
func RevisedSettings(now int64, config *jsapi.StreamConfig, revision uint64) ([]byte, error) {
	text, err := json.Marshal(settings{*config, Rules, revision})
	command := append(Begin(nil, KindSettings, now), text...)
	command[0] = rulesVersion
	return command, err
}

// reader reads the messages of a KindAppend.
type reader struct{ packed.Reader }

func (r *reader) next() (subject, header, body []byte) { return r.message(r.Uint()) }

// nextOrBatch is next for a command of KindTogether. If subject is empty, batch holds the messages of a batch.
func (r *reader) nextOrBatch() (batch, subject, header, body []byte) {
	if s := r.Uint(); s > 0 {
		subject, header, body = r.message(s)
		return nil, subject, header, body
	}
	return r.Bytes(), nil, nil, nil
}

func (r *reader) message(s uint64) (subject, header, body []byte) {
	h, b := r.Uint(), r.Uint()
	if s|h|b > 1<<40 {
		s = 1 << 40 // Take refuses it
	}
	return r.Take(int(s)), r.Take(int(h)), r.Take(int(b))
}

// Holds reports whether a command contains a message whose body satisfies such, or a message without a body from which
// another one may have been made.
func Holds(command []byte, such func(body []byte) bool) bool {
	if len(command) < commandHead {
		return false
	}
	r := reader{packed.NewReader(command[commandHead:])}
	kind := Kind(command[1])
	if kind == KindWithin {
		r.Uint()
		kind = Kind(r.Byte())
	}
	if kind == KindCopy {
		r.Bytes()
		r.Bytes()
		r.Uint()
	} else if kind != KindAppend && kind != KindTogether {
		return false
	}
	for r.Len() > 0 && r.Err() == nil {
		if kind == KindCopy {
			r.Uint()
			r.Int()
		}
		s := r.Uint()
		if s == 0 && kind == KindTogether {
			r.Uint() // the messages of the batch follow
			continue
		}
		if _, _, b := r.message(s); len(b) == 0 || such(b) {
			return true
		}
	}
	return false
}
