package routewire

import (
	"bytes"
	"slices"

	"dunlin/internal/proto/wire"
)

// Op is the kind of an operation.
type Op uint8

// The operations of a route. OpNone means that more bytes are needed, or that the skipped bytes have no meaning here.
const (
	OpNone Op = iota
	OpMsg
	OpInterest   // RS+, LS+
	OpNoInterest // RS-, LS-
	OpPing
	OpPong
	OpInfo
	OpConnect
	OpOK
	OpErr
	OpClient    // PUB, HPUB, SUB: from clients, meaningless between servers
	OpAccount   // A+: between gateways, the account may be wanted again
	OpNoAccount // A-: nothing of the account is wanted
	OpUnfit     // a message that was skipped: a word contains a CR, or a leaf node's subject is too long
)

// The errors of a Parser, in addition to those in wire.
var (
	ErrMsgArgs      = &wire.Error{Detail: "a message needs an account, a subject, perhaps reply and queues, and its sizes"}
	ErrMsgSize      = &wire.Error{Detail: "a message has sizes that are missing, not numbers, or a header larger than the whole"}
	ErrInterestArgs = &wire.Error{Detail: "interest needs an account, a subject, and perhaps a queue with its weight"}
	ErrClientOp     = &wire.Error{Detail: "an operation of clients, on a connection between servers"}
)

// Parser splits what a server sends into operations. The settings may be changed between calls. The subjects and names of
// interest are not validated.
type Parser struct {
	MaxControlLine int  // bytes in a line, including the verb
	MaxPayload     int  // bytes of header and payload; < 0: no limit
	Own            bool // the connection belongs to one account, which is not named on each line
	LeafOrigin     bool // LS+ and LS- begin with the cluster of origin
	Leaf           bool // the other end is a leaf node or a hub: LMSG, LS+ and LS- do not name a cluster; with Own

	// Need is set with OpNone: the next call can succeed only once the buffer has this length. 0 if that is not known
	// yet.
	Need int

	Account []byte   // of messages and interest; nil with Own
	Origin  []byte   // cluster of the leaf node, for LMSG, LS+, LS-; otherwise nil
	Msg     wire.Msg // of OpMsg; of OpUnfit, only the subject
	Queues  [][]byte // of OpMsg: the groups it is for, in addition to plain subscribers
	Alone   bool     // of OpMsg: only for the groups (QMSG)
	Subject []byte   // of interest
	Queue   []byte   // of interest; nil if there is none
	Weight  int      // of interest with a queue; 1 if not given
	Arg     []byte   // of OpInfo, OpConnect, OpErr

	// The last line of a message without a reply subject and queues, and its parsed form: busy publishers repeat
	// themselves.
	last []byte
	said line

	words [][]byte
	names []byte // memory for the queue names of a message whose line was rewritten
	tail  []byte // memory for messages with unusual spacing
}

// line is the parsed line of a message. It contains offsets into the line.
type line struct {
	accAt, accEnd   int
	subjAt, subjEnd int
	replyAt         int
	replyLen        int // 0 = no reply subject
	tailAt          int // of the sizes that are passed on
	header, size    int
	own             bool
}

// lastMax is the maximum length of a remembered line.
const lastMax = 256

// Next reads one operation from the start of buf, and returns how many bytes it used. If op is OpNone and n > 0,
// meaningless bytes were skipped. The line of a message with a reply subject and queues is rewritten in place, which
// avoids copying the payload.
func (p *Parser) Next(buf []byte) (op Op, n int, err error) {
	p.Need = 0
	if n := len(p.last); n > 0 && len(buf) >= n && p.said.own == p.Own && string(buf[:n]) == string(p.last) {
		return p.again(buf)
	}
	end := bytes.IndexByte(buf, '\n') + 1
	if end == 0 {
		if len(buf) > p.MaxControlLine {
			return OpNone, 0, wire.ErrControlLine
		}
		if len(buf) > 0 && !mayBegin(buf) {
			return OpNone, 0, wire.ErrUnknownOp
		}
		return OpNone, 0, nil
	}
	if end > p.MaxControlLine {
		return OpNone, 0, wire.ErrControlLine
	}
	args := buf[:end-1]
	if n := len(args); n > 0 && args[n-1] == '\r' {
		args = args[:n-1]
	}
	i := 0
	for i < len(args) && args[i] != ' ' && args[i] != '\t' {
		i++
	}
	return p.operation(buf, end, args[:i], args[i:])
}

// operation continues with the line buf[:end].
func (p *Parser) operation(buf []byte, end int, verb, args []byte) (Op, int, error) {
	kind := kindOf(verb)
	if len(args) == 0 && kind.needsArgs() {
		return OpNone, 0, wire.ErrUnknownOp
	}
	switch kind {
	case verbRMsg:
		return p.message(buf, end, args, false, false)
	case verbHMsg:
		return p.message(buf, end, args, false, true)
	case verbQMsg:
		op, n, err := p.message(buf, end, args, false, true)
		if p.Alone = true; err == nil && len(p.Queues) == 0 {
			p.last, err = p.last[:0], ErrMsgArgs
		}
		return op, n, err
	case verbLMsg:
		return p.message(buf, end, args, !p.Leaf, !p.Leaf)
	case verbRSPlus:
		return p.interest(OpInterest, end, args, false)
	case verbRSMinus:
		return p.interest(OpNoInterest, end, args, false)
	case verbLSPlus:
		return p.interest(OpInterest, end, args, !p.Leaf)
	case verbLSMinus:
		return p.interest(OpNoInterest, end, args, !p.Leaf)
	case verbPing:
		return OpPing, end, nil
	case verbPong:
		return OpPong, end, nil
	case verbOK:
		return OpOK, end, nil
	case verbInfo:
		p.Arg = bytes.TrimSpace(args)
		return OpInfo, end, nil
	case verbConnect:
		p.Arg = bytes.TrimSpace(args)
		return OpConnect, end, nil
	case verbErr:
		p.Arg = bytes.Trim(args, " \t'")
		return OpErr, end, nil
	case verbAPlus, verbAMinus:
		if p.Account = bytes.TrimSpace(args); kind == verbAPlus {
			return OpAccount, end, nil
		}
		return OpNoAccount, end, nil
	case verbPub:
		return p.pub(buf, end, args)
	case verbSub:
		return OpClient, end, nil
	case verbUnsub:
		return OpNone, 0, ErrClientOp
	}
	return OpNone, 0, wire.ErrUnknownOp
}

type verb uint8

const (
	verbUnknown verb = iota
	verbRMsg
	verbHMsg
	verbLMsg
	verbQMsg // only in Dunlin: a message that is passed on for queue groups only
	verbRSPlus
	verbRSMinus
	verbLSPlus
	verbLSMinus
	verbPing
	verbPong
	verbOK
	verbInfo
	verbConnect
	verbErr
	verbAPlus // only between gateways
	verbAMinus
	verbPub
	verbSub
	verbUnsub
)

// needsArgs: like nats-server, the parser treats such a verb without arguments as unknown. With too few arguments, the
// connection is closed without an error message.
func (v verb) needsArgs() bool {
	switch v {
	case verbPing, verbPong, verbOK, verbInfo, verbConnect:
		return false
	}
	return true
}

var verbs = []struct {
	text string
	verb verb
}{
	{"RMSG", verbRMsg}, {"HMSG", verbHMsg}, {"RS+", verbRSPlus}, {"RS-", verbRSMinus}, {"PING", verbPing}, {"PONG", verbPong},
	{"LMSG", verbLMsg}, {"LS+", verbLSPlus}, {"LS-", verbLSMinus}, {"INFO", verbInfo}, {"CONNECT", verbConnect},
	{"-ERR", verbErr}, {"+OK", verbOK}, {"QMSG", verbQMsg}, {"A+", verbAPlus}, {"A-", verbAMinus},
	{"PUB", verbPub}, {"HPUB", verbPub}, {"SUB", verbSub}, {"UNSUB", verbUnsub},
}

func kindOf(text []byte) verb {
	for i := range verbs {
		if v := &verbs[i]; v.text == string(text) {
			return v.verb
		}
	}
	for i := range verbs { // servers may use lower case, but never do
		if v := &verbs[i]; len(v.text) == len(text) && bytes.EqualFold([]byte(v.text), text) {
			return v.verb
		}
	}
	return verbUnknown
}

// mayBegin reports whether buf, which contains no line end, may be the start of an operation.
func mayBegin(buf []byte) bool {
	for i := range verbs {
		text := verbs[i].text
		n := min(len(buf), len(text))
		if !bytes.EqualFold(buf[:n], []byte(text[:n])) {
			continue
		}
		if len(buf) <= len(text) {
			return true
		}
		switch buf[len(text)] {
		case ' ', '\t', '\r':
			return true
		}
	}
	return false
}

// wordsKept is the maximum length of a word list that is reused.
const wordsKept = 256

// split splits args at spaces into p.words.
func (p *Parser) split(args []byte) [][]byte {
	if p.words = p.words[:0]; cap(p.words) > wordsKept {
		p.words = nil
	}
	start := -1
	for i := 0; i <= len(args); i++ {
		if i < len(args) && args[i] != ' ' && args[i] != '\t' {
			if start < 0 {
				start = i
			}
			continue
		}
		if start >= 0 {
			p.words = append(p.words, args[start:i])
			start = -1
		}
	}
	return p.words
}

// interest reads "[origin] [account] subject [queue [weight]]".
func (p *Parser) interest(op Op, end int, args []byte, leaf bool) (Op, int, error) {
	w := p.split(args)
	p.Account, p.Origin, p.Queue, p.Weight = nil, nil, nil, 1
	if leaf && (op == OpInterest || p.LeafOrigin) {
		if len(w) == 0 {
			return OpNone, 0, ErrInterestArgs
		}
		p.Origin, w = w[0], w[1:]
	}
	if !p.Own {
		if len(w) == 0 {
			return OpNone, 0, ErrInterestArgs
		}
		p.Account, w = w[0], w[1:]
	}
	switch {
	case len(w) == 1:
	case len(w) == 2 && op == OpNoInterest:
		p.Queue = w[1]
	case len(w) == 3 && op == OpInterest:
		p.Queue, p.Weight = w[1], max(wire.Number(w[2]), 1) // invalid weights count as one

	default:
		return OpNone, 0, ErrInterestArgs
	}
	p.Subject = w[0]
	return op, end, nil
}

// message reads "[origin] [account] subject [middle] [header] size". The middle is a reply subject, "| queue …" or "+
// reply queue …".
func (p *Parser) message(buf []byte, end int, args []byte, leaf, header bool) (Op, int, error) {
	w := p.split(args)
	sizes, names := 1, 1
	if header {
		sizes++
	}
	if leaf {
		names++
	}
	if !p.Own {
		names++
	}
	if len(w) < names+sizes {
		return OpNone, 0, ErrMsgArgs
	}
	said := line{size: wire.Number(w[len(w)-1])}
	if header {
		said.header = wire.Number(w[len(w)-2])
	}
	if said.size < 0 || said.header < 0 || said.header > said.size {
		return OpNone, 0, ErrMsgSize
	}
	p.Origin, p.Account, p.Alone = nil, nil, false
	if leaf {
		p.Origin, w = w[0], w[1:]
	}
	if !p.Own {
		p.Account, w = w[0], w[1:]
	}
	m := &p.Msg
	m.Subject, m.Header, m.Reply, p.Queues = w[0], said.header, nil, nil
	if !p.middle(w[1 : len(w)-sizes]) {
		return OpNone, 0, ErrMsgArgs
	}
	if p.Leaf && len(m.Subject) > leafSubjectMax || bytes.IndexByte(args, '\r') >= 0 {
		return p.skip(OpUnfit, buf, end, said.size)
	}
	usual := p.place(buf, end, w, &said)
	if !usual {
		return p.respelled(buf, end, said)
	}
	if m.Reply == nil && p.Queues == nil && !leaf && (said.header > 0) == header && end <= lastMax {
		if !p.Own {
			said.accAt = cap(buf) - cap(p.Account)
			said.accEnd = said.accAt + len(p.Account)
		}
		said.own = p.Own
		p.last, p.said = append(p.last[:0], buf[:end]...), said
	}
	return p.body(buf, end, said)
}

// place records the positions of the words w in the line buf[:end]. It reports whether the end of the line has the
// usual spacing. If so, everything after the queues (or after the subject, if there are none) can be used unchanged in
// a MSG line, after the sid.
func (p *Parser) place(buf []byte, end int, w [][]byte, said *line) (usual bool) {
	at := func(word []byte) int { return cap(buf) - cap(word) }
	said.subjAt = at(w[0])
	said.subjEnd = said.subjAt + len(w[0])
	size := w[len(w)-1]
	said.tailAt = at(size)
	if said.tailAt+len(size)+2 != end || buf[end-2] != '\r' {
		return false
	}
	if said.header > 0 {
		header := w[len(w)-2]
		between := at(header) + len(header)
		if between+1 != said.tailAt || buf[between] != ' ' {
			return false
		}
		said.tailAt = at(header)
	}
	if m := &p.Msg; m.Reply != nil {
		said.replyAt, said.replyLen = at(m.Reply), len(m.Reply)
	}
	return true
}

// middle reads the words between the subject and the sizes. A single word is a reply subject, even if it is "+" or "|":
// a client may have chosen that.
func (p *Parser) middle(w [][]byte) (ok bool) {
	if len(w) == 0 {
		return true
	}
	if len(w) == 1 {
		p.Msg.Reply = w[0]
		return true
	}
	switch string(w[0]) {
	case "+":
		p.Msg.Reply, p.Queues = w[1], w[2:]
	case "|":
		p.Queues = w[1:]
	default:
		return false
	}
	return true
}

// again handles a line that is the same as the previous one.
func (p *Parser) again(buf []byte) (Op, int, error) {
	said := &p.said
	p.Origin, p.Account, p.Queues, p.Alone = nil, nil, nil, false
	if !p.Own {
		p.Account = buf[said.accAt:said.accEnd]
	}
	m := &p.Msg
	m.Subject, m.Reply, m.Header = buf[said.subjAt:said.subjEnd], nil, said.header
	return p.body(buf, len(p.last), *said)
}

// whole checks whether the payload after the line buf[:end] has arrived.
func (p *Parser) whole(buf []byte, end, size int) (total int, err error) {
	if p.MaxPayload >= 0 && size > p.MaxPayload {
		return 0, wire.ErrMaxPayload
	}
	total = end + size + 2
	if len(buf) < total {
		p.Need = total
		return 0, nil
	}
	if buf[total-2] != '\r' || buf[total-1] != '\n' {
		return 0, wire.ErrUnknownOp
	}
	return total, nil
}

// body completes a message whose line ends like that of a MSG.
func (p *Parser) body(buf []byte, end int, said line) (Op, int, error) {
	total, err := p.whole(buf, end, said.size)
	if total == 0 {
		return OpNone, 0, err
	}
	m := &p.Msg
	tail := said.tailAt
	if n := said.replyLen; n > 0 {
		// The reply subject must be directly before the sizes. If it is not, it is moved there.
		tail -= n + 1
		if tail != said.replyAt || buf[said.tailAt-1] != ' ' {
			p.keepQueues()
			copy(buf[tail:], buf[said.replyAt:said.replyAt+n])
			buf[said.tailAt-1] = ' '
			m.Reply = buf[tail : tail+n]
		}
	}
	m.Body, m.Tail, m.Copied = buf[end:end+said.size], buf[tail:total], false
	return OpMsg, total, nil
}

// tailKept is the maximum size of a block of memory that is reused for other operations.
const tailKept = 64 << 10

// keepQueues copies the names of the queues out of the line.
func (p *Parser) keepQueues() {
	size := 0
	for _, q := range p.Queues {
		size += len(q)
	}
	p.names = slices.Grow(p.names[:0], size)
	for i, q := range p.Queues {
		from := len(p.names)
		p.names = append(p.names, q...)
		p.Queues[i] = p.names[from:len(p.names):len(p.names)]
	}
}

// respelled completes a message whose line has unusual spacing.
func (p *Parser) respelled(buf []byte, end int, said line) (Op, int, error) {
	total, err := p.whole(buf, end, said.size)
	if total == 0 {
		return OpNone, 0, err
	}
	m := &p.Msg
	header := -1
	if said.header > 0 {
		header = said.header
	}
	if cap(p.tail) > tailKept {
		p.tail = nil
	}
	p.tail = wire.AppendTail(p.tail[:0], m.Reply, header, said.size)
	p.tail = append(p.tail, buf[end:total]...)
	m.Body, m.Tail, m.Copied = buf[end:end+said.size], p.tail, true
	return OpMsg, total, nil
}

// pub skips PUB and HPUB with their payload.
func (p *Parser) pub(buf []byte, end int, args []byte) (Op, int, error) {
	w := p.split(args)
	if len(w) < 2 || wire.Number(w[len(w)-1]) < 0 {
		return OpNone, 0, ErrClientOp
	}
	return p.skip(OpClient, buf, end, wire.Number(w[len(w)-1]))
}

// skip returns op once the payload after the line buf[:end] has arrived.
func (p *Parser) skip(op Op, buf []byte, end, size int) (Op, int, error) {
	total, err := p.whole(buf, end, size)
	if total == 0 {
		return OpNone, 0, err
	}
	return op, total, nil
}
