package wire

import (
	"bytes"
	"cmp"
	"encoding/json"

	"dunlin/internal/proto/subject"
)

// Op is the kind of an operation.
type Op uint8

// The operations of a client. OpNone means that more bytes are needed.
const (
	OpNone Op = iota
	OpPub
	OpSub
	OpUnsub
	OpPing
	OpPong
	OpConnect
	OpInfo
	OpOK
)

// Parser splits what a client sends into operations. The limits may be changed between calls.
type Parser struct {
	MaxControlLine int  // bytes of arguments in a line
	MaxConnectLine int  // the same for CONNECT; 0 = MaxControlLine
	MaxPayload     int  // bytes of header and payload; < 0: no limit
	NoHeaders      bool // HPUB is an error

	// Need is set with OpNone: the next call can succeed only once the buffer has this length. 0 if that is not known
	// yet.
	Need int

	Msg     Msg    // of OpPub
	Subject []byte // of OpSub
	Queue   []byte // of OpSub; nil if there is none
	Sid     []byte // of OpSub, OpUnsub
	Max     int    // of OpUnsub; -1 if absent or not a number
	Arg     []byte // of OpConnect, OpInfo

	// Repeated says, for OpPub, that the line begins like the remembered one, so Repeat may find more of them.
	Repeated bool

	// The last PUB or HPUB line without a reply subject and with the usual spacing, up to its size. Publishers mostly
	// repeat themselves, and comparing a line costs a tenth of parsing it.
	last       [lastMax]byte
	lastLen    uint8 // 0: none
	lastSubj   uint8 // start of the subject
	lastTail   uint8 // end of the subject and its space
	lastHeader int32

	skipping bool   // the rest of a line that has no meaning
	tail     []byte // memory for messages with unusual spacing
}

// Between reports whether p has no state that affects the next bytes. It can then be replaced with another parser that
// has the same limits.
func (p *Parser) Between() bool { return !p.skipping }

// Next reads one operation from the start of buf, and returns how many bytes it used. If op is OpNone and n > 0,
// meaningless bytes were skipped.
func (p *Parser) Next(buf []byte) (op Op, n int, err error) {
	p.Need, p.Repeated = 0, false
	if p.skipping {
		return p.skip(buf)
	}
	if len(buf) < 2 {
		if len(buf) == 1 && !verbMayStart(buf) {
			return OpNone, 0, ErrUnknownOp
		}
		return OpNone, 0, nil
	}
	switch buf[0] | 0x20 {
	case 'p':
		switch buf[1] | 0x20 {
		case 'u':
			return p.pub(buf)
		case 'i':
			return p.bare(buf, "ping", OpPing)
		case 'o':
			return p.bare(buf, "pong", OpPong)
		}
	case 'h':
		return p.hpub(buf)
	case 's':
		return p.sub(buf)
	case 'u':
		return p.unsub(buf)
	case 'c':
		return p.connect(buf)
	case '+' | 0x20:
		return p.bare(buf, "+ok", OpOK)
	case '-' | 0x20:
		return p.peerError(buf)
	case 'i':
		return p.info(buf)
	}
	return OpNone, 0, ErrUnknownOp
}

// The verbs in lower case, to recognise an incomplete line.
var verbs = []string{"pub", "hpub", "sub", "unsub", "ping", "pong", "connect", "+ok", "-err", "info"}

func lower(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c | 0x20
	}
	return c
}

// hasVerb reports whether buf begins with verb (all), or is too short to tell (more).
func hasVerb(buf []byte, verb string) (all, more bool) {
	for i := 0; i < len(verb); i++ {
		if i == len(buf) {
			return false, true
		}
		if lower(buf[i]) != verb[i] {
			return false, false
		}
	}
	return true, false
}

func verbMayStart(buf []byte) bool {
	for _, v := range verbs {
		if all, more := hasVerb(buf, v); all || more {
			return true
		}
	}
	return false
}

func isBlank(c byte) bool { return c == ' ' || c == '\t' }

// skip skips the rest of the line.
func (p *Parser) skip(buf []byte) (Op, int, error) {
	i := bytes.IndexByte(buf, '\n')
	if i < 0 {
		return OpNone, len(buf), nil
	}
	p.skipping = false
	return OpNone, i + 1, nil
}

// bare reads a verb without arguments. Anything after it on the line is ignored.
func (p *Parser) bare(buf []byte, verb string, op Op) (Op, int, error) {
	all, more := hasVerb(buf, verb)
	if more {
		return OpNone, 0, nil
	}
	if !all {
		return OpNone, 0, ErrUnknownOp
	}
	i := bytes.IndexByte(buf, '\n')
	if i < 0 {
		if len(buf) > p.MaxControlLine {
			// The operation takes effect at the end of its line, but a line without an end must not fill the memory.
			p.skipping = true
			return op, len(buf), nil
		}
		return OpNone, 0, nil
	}
	return op, i + 1, nil
}

// blanksMax is how many bytes a line may have for the verb and spaces in addition to MaxControlLine.
const blanksMax = 64

// line returns the arguments of a verb of length n, without the spaces before them and the CR at the end. end is the
// length of the whole line, or 0 if it is incomplete.
func (p *Parser) line(buf []byte, n int, blank bool) (args []byte, end int, err error) {
	if len(buf) == n {
		return nil, 0, nil
	}
	if blank && !isBlank(buf[n]) {
		return nil, 0, ErrUnknownOp
	}
	for n < len(buf) && isBlank(buf[n]) {
		n++
	}
	args = buf[n:]
	i := bytes.IndexByte(args, '\n')
	// Spaces before the arguments do not count as arguments, but they take memory too: a line of nothing but spaces
	// needs a limit.
	if n-blanksMax > p.MaxControlLine {
		return nil, 0, ErrControlLine
	}
	if i < 0 {
		if len(args)-1 > p.MaxControlLine { // the last byte may be a CR
			return nil, 0, ErrControlLine
		}
		return nil, 0, nil
	}
	end = n + i + 1
	args = args[:i]
	if i > 0 && args[i-1] == '\r' {
		args = args[:i-1]
	}
	if len(args) > p.MaxControlLine {
		return nil, 0, ErrControlLine
	}
	return args, end, nil
}

// split splits args at spaces into at most len(into) words. It returns the number of words, which is larger than
// len(into) if there are too many. A CR within the line is a space, as it is for the clients and servers that will
// read these words.
func split(args []byte, into [][]byte) (n int) {
	start := -1
	for i := 0; i <= len(args); i++ {
		if i < len(args) && !isBlank(args[i]) && args[i] != '\r' {
			if start < 0 {
				start = i
			}
			continue
		}
		if start >= 0 {
			if n < len(into) {
				into[n] = args[start:i]
			}
			n++
			start = -1
		}
	}
	return n
}

// maxSizeDigits ensures that a size fits into 32 bits with room to spare.
const maxSizeDigits = 9

// Number parses a size or limit. It returns -1 if b contains anything but digits, or is too long.
func Number(b []byte) int {
	if len(b) == 0 || len(b) > maxSizeDigits {
		return -1
	}
	n := 0
	for _, c := range b {
		if c < '0' || c > '9' {
			return -1
		}
		n = n*10 + int(c-'0')
	}
	return n
}

// lastMax is the maximum length of a remembered line, up to its size.
const lastMax = 128

// remember stores a line with the usual spacing, up to its size. The subject starts at subj and ends at the space
// before tail.
func (p *Parser) remember(line []byte, subj, tail, size, header int) {
	p.lastLen = 0
	if size <= lastMax {
		p.lastLen = uint8(copy(p.last[:], line[:size]))
		p.lastSubj, p.lastTail, p.lastHeader = uint8(subj), uint8(tail), int32(header)
	}
}

// Repeat is Next for a message whose line begins like the last one. It fills m and returns the length of the message.
// It returns 0 if the line is different, incomplete or invalid; Next then finds out which.
func (p *Parser) Repeat(buf []byte, m *Msg) int {
	at := int(p.lastLen)
	if at == 0 || len(buf) < at || at+maxSizeDigits > p.MaxControlLine || string(buf[:at]) != string(p.last[:at]) {
		return 0
	}
	size, digits := 0, 0
	for _, c := range buf[at:min(len(buf), at+maxSizeDigits)] {
		if c -= '0'; c > 9 {
			break
		}
		size = size*10 + int(c)
		digits++
	}
	body := at + digits + 2
	end := body + size
	if digits == 0 || len(buf) < end+2 || buf[body-2] != '\r' || buf[body-1] != '\n' || buf[end] != '\r' || buf[end+1] != '\n' ||
		size < int(p.lastHeader) || (p.MaxPayload >= 0 && size > p.MaxPayload) || (p.NoHeaders && p.lastHeader > 0) {
		return 0
	}
	tail := int(p.lastTail)
	m.Subject, m.Reply, m.Header = buf[p.lastSubj:tail-1], nil, int(p.lastHeader)
	m.Body, m.Tail, m.Copied = buf[body:end], buf[tail:end+2], false
	if m.Header > 0 && Traced(m.Body[:m.Header]) {
		return 0
	}
	return end + 2
}

func (p *Parser) pub(buf []byte) (Op, int, error) {
	if n := p.Repeat(buf, &p.Msg); n > 0 {
		p.Repeated = true
		return OpPub, n, nil
	}
	all, more := hasVerb(buf, "pub")
	if !all {
		return p.notAll(more)
	}
	args, end, err := p.line(buf, 3, true)
	if end == 0 {
		return OpNone, 0, err
	}
	m := &p.Msg
	// The usual spacing: a single space between the words.
	if a := bytes.IndexByte(args, ' '); a > 0 && buf[end-2] == '\r' {
		word, reply := args[a+1:], []byte(nil)
		if b := bytes.IndexByte(word, ' '); b > 0 {
			reply, word = word[:b], word[b+1:]
		}
		if size := Number(word); size >= 0 && !subject.HasSeparator(args[:a]) && (reply == nil || !subject.HasSeparator(reply)) {
			m.Subject, m.Reply, m.Header = args[:a], reply, 0
			tail := end - len(args) - 2 + a + 1
			if reply == nil { // reply subjects rarely repeat
				p.remember(buf, tail-1-a, tail, tail, 0)
			}
			return p.body(buf, end, tail, size)
		}
	}
	var w [3][]byte
	n := split(args, w[:])
	if n < 2 || n > 3 {
		return OpNone, 0, ErrPubArgs
	}
	size := Number(w[n-1])
	if size < 0 {
		return OpNone, 0, ErrPubArgs
	}
	m.Subject, m.Reply, m.Header = w[0], nil, 0
	if n == 3 {
		m.Reply = w[1]
	}
	p.respell(w[1:n])
	return p.body(buf, end, -1, size)
}

func (p *Parser) notAll(more bool) (Op, int, error) {
	if more {
		return OpNone, 0, nil
	}
	return OpNone, 0, ErrUnknownOp
}

func (p *Parser) hpub(buf []byte) (Op, int, error) {
	if n := p.Repeat(buf, &p.Msg); n > 0 {
		p.Repeated = true
		return OpPub, n, nil
	}
	all, more := hasVerb(buf, "hpub")
	if !all {
		return p.notAll(more)
	}
	args, end, err := p.line(buf, 4, true)
	if end == 0 {
		return OpNone, 0, err
	}
	if p.NoHeaders {
		return OpNone, 0, ErrNoHeaders
	}
	var w [4][]byte
	n := split(args, w[:])
	if n < 3 || n > 4 {
		return OpNone, 0, ErrHPubArgs
	}
	header, size := Number(w[n-2]), Number(w[n-1])
	if header < 0 || size < 0 || header > size {
		return OpNone, 0, ErrHPubArgs
	}
	m := &p.Msg
	m.Subject, m.Reply, m.Header = w[0], nil, header
	words := len(w[0]) + len(w[n-2]) + len(w[n-1])
	if n == 4 {
		m.Reply = w[1]
		words += len(w[1])
	}
	if words+n-1 == len(args) && buf[end-2] == '\r' && header > 0 && onlySpaces(args) {
		begin := end - len(args) - 2
		tail := begin + len(w[0]) + 1
		if n == 3 {
			p.remember(buf, begin, tail, tail+len(w[1])+1, header)
		}
		return p.body(buf, end, tail, size)
	}
	if header == 0 { // an empty header is sent as none, with MSG
		w[n-2], n = w[n-1], n-1
	}
	p.respell(w[1:n])
	return p.body(buf, end, -1, size)
}

// onlySpaces reports whether args has no separators other than spaces.
func onlySpaces(args []byte) bool {
	return bytes.IndexByte(args, '\t') < 0 && bytes.IndexByte(args, '\r') < 0
}

// respell starts p.tail with words in the format of a MSG line. Numbers keep their leading zeros.
func (p *Parser) respell(words [][]byte) {
	p.tail = p.tail[:0]
	for i, w := range words {
		if i > 0 {
			p.tail = append(p.tail, ' ')
		}
		p.tail = append(p.tail, w...)
	}
	p.tail = append(p.tail, crlf...)
}

// body completes p.Msg with the size bytes that follow the line buf[:end]. buf[tail:] is the end of the line in the
// format of MSG. If tail is negative, it is in p.tail.
func (p *Parser) body(buf []byte, end, tail, size int) (Op, int, error) {
	if p.MaxPayload >= 0 && size > p.MaxPayload {
		return OpNone, 0, ErrMaxPayload
	}
	if end > subject.LenMax { // MaxControlLine may allow more than other servers can read
		if err := Check(p.Msg.Subject, p.Msg.Reply, size, -1); err != nil {
			return OpNone, 0, err
		}
	}
	total := end + size + 2
	if len(buf) < total {
		if len(buf) < total-1 {
			p.Need = total - 1
			return OpNone, 0, nil
		}
		if buf[end+size] != '\r' {
			return OpNone, 0, ErrPayloadEnd
		}
		p.Need = total
		return OpNone, 0, nil
	}
	if buf[total-2] != '\r' || buf[total-1] != '\n' {
		return OpNone, 0, ErrPayloadEnd
	}
	m := &p.Msg
	m.Body = buf[end : end+size]
	m.Copied = tail < 0
	if tail >= 0 {
		m.Tail = buf[tail:total]
		return OpPub, total, nil
	}
	p.tail = append(p.tail, buf[end:total]...)
	m.Tail = p.tail
	if cap(p.tail) > 64<<10 {
		p.tail = nil // do not keep a large block for a rare case
	}
	return OpPub, total, nil
}

func (p *Parser) sub(buf []byte) (Op, int, error) {
	all, more := hasVerb(buf, "sub")
	if !all {
		return p.notAll(more)
	}
	args, end, err := p.line(buf, 3, true)
	if end == 0 {
		return OpNone, 0, err
	}
	var w [3][]byte
	switch split(args, w[:]) {
	case 2:
		p.Subject, p.Queue, p.Sid = w[0], nil, w[1]
	case 3:
		p.Subject, p.Queue, p.Sid = w[0], w[1], w[2]
	default:
		return OpNone, 0, ErrSubArgs
	}
	return OpSub, end, nil
}

func (p *Parser) unsub(buf []byte) (Op, int, error) {
	all, more := hasVerb(buf, "unsub")
	if !all {
		return p.notAll(more)
	}
	args, end, err := p.line(buf, 5, true)
	if end == 0 {
		return OpNone, 0, err
	}
	var w [2][]byte
	switch split(args, w[:]) {
	case 1:
		p.Max = -1
	case 2:
		p.Max = Number(w[1])
	default:
		return OpNone, 0, ErrUnsubArgs
	}
	p.Sid = w[0]
	return OpUnsub, end, nil
}

func (p *Parser) connect(buf []byte) (Op, int, error) {
	all, more := hasVerb(buf, "connect")
	if !all {
		return p.notAll(more)
	}
	limits := Parser{MaxControlLine: cmp.Or(p.MaxConnectLine, p.MaxControlLine)}
	args, end, err := limits.line(buf, 7, false)
	if end == 0 {
		return OpNone, 0, err
	}
	p.Arg = args
	return OpConnect, end, nil
}

func (p *Parser) info(buf []byte) (Op, int, error) {
	all, more := hasVerb(buf, "info")
	if !all {
		return p.notAll(more)
	}
	args, end, err := p.line(buf, 4, false)
	if end == 0 {
		return OpNone, 0, err
	}
	if !json.Valid(args) {
		return OpNone, 0, ErrInfo
	}
	p.Arg = args
	return OpInfo, end, nil
}

func (p *Parser) peerError(buf []byte) (Op, int, error) {
	all, more := hasVerb(buf, "-err")
	if !all {
		return p.notAll(more)
	}
	_, end, err := p.line(buf, 4, true)
	if end == 0 {
		return OpNone, 0, err
	}
	return OpNone, 0, ErrPeer
}
