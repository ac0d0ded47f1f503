package jsapi

import (
	"bytes"
	"strings"

	"dunlin/internal/proto/subject"
)

// Call is an operation of the API.
type Call uint8

const (
	NoCall Call = iota
	AccountInfo
	StreamCreate
	StreamUpdate
	StreamNames
	StreamList
	StreamInfoCall
	StreamDelete
	StreamPurge
	StreamSnapshot
	StreamRestore
	StreamPeerRemove
	StreamPeerEvacuate
	StreamCancelMove
	StreamStepDown
	MsgGet
	MsgDelete
	DirectGet
	ConsumerCreate
	ConsumerDurableCreate
	ConsumerNames
	ConsumerList
	ConsumerInfoCall
	ConsumerDelete
	ConsumerPauseCall
	ConsumerUnpin
	ConsumerReset
	ConsumerNext
	ConsumerStepDown
	ConsumerPeerRemove
	ConsumerPeerEvacuate
	MetaStepDown
	MetaRescueCall
	ServerRemove
	ServerEvacuate
	AccountPurge
	AccountStreamMove
	AccountStreamCancelMove
	calls
)

// shape says which tokens follow the verb.
type shape uint8

const (
	bare            shape = iota
	ofStream              // stream
	ofStreamRest          // stream[.subject]
	ofConsumer            // stream.consumer
	ofConsumerRest        // stream[.consumer[.filter]]
	ofAccount             // account
	ofAccountStream       // account.stream
)

var callTable = [calls]struct {
	verb     string
	shape    shape
	response string // type of the response, between "io.nats.jetstream.api.v1." and "_response"
}{
	AccountInfo:             {"INFO", bare, "account_info"},
	StreamCreate:            {"STREAM.CREATE", ofStream, "stream_create"},
	StreamUpdate:            {"STREAM.UPDATE", ofStream, "stream_update"},
	StreamNames:             {"STREAM.NAMES", bare, "stream_names"},
	StreamList:              {"STREAM.LIST", bare, "stream_list"},
	StreamInfoCall:          {"STREAM.INFO", ofStream, "stream_info"},
	StreamDelete:            {"STREAM.DELETE", ofStream, "stream_delete"},
	StreamPurge:             {"STREAM.PURGE", ofStream, "stream_purge"},
	StreamSnapshot:          {"STREAM.SNAPSHOT", ofStream, "stream_snapshot"},
	StreamRestore:           {"STREAM.RESTORE", ofStream, "stream_restore"},
	StreamPeerRemove:        {"STREAM.PEER.REMOVE", ofStream, "stream_remove_peer"},
	StreamPeerEvacuate:      {"STREAM.PEER.EVACUATE", ofStream, "stream_evacuate_peer"},
	StreamCancelMove:        {"STREAM.CANCEL_MOVE", ofStream, "stream_cancel_move"},
	StreamStepDown:          {"STREAM.LEADER.STEPDOWN", ofStream, "stream_leader_stepdown"},
	MsgGet:                  {"STREAM.MSG.GET", ofStream, "stream_msg_get"},
	MsgDelete:               {"STREAM.MSG.DELETE", ofStream, "stream_msg_delete"},
	DirectGet:               {"DIRECT.GET", ofStreamRest, ""},
	ConsumerCreate:          {"CONSUMER.CREATE", ofConsumerRest, "consumer_create"},
	ConsumerDurableCreate:   {"CONSUMER.DURABLE.CREATE", ofConsumer, "consumer_create"},
	ConsumerNames:           {"CONSUMER.NAMES", ofStream, "consumer_names"},
	ConsumerList:            {"CONSUMER.LIST", ofStream, "consumer_list"},
	ConsumerInfoCall:        {"CONSUMER.INFO", ofConsumer, "consumer_info"},
	ConsumerDelete:          {"CONSUMER.DELETE", ofConsumer, "consumer_delete"},
	ConsumerPauseCall:       {"CONSUMER.PAUSE", ofConsumer, "consumer_pause"},
	ConsumerUnpin:           {"CONSUMER.UNPIN", ofConsumer, "consumer_unpin"},
	ConsumerReset:           {"CONSUMER.RESET", ofConsumer, "consumer_reset"},
	ConsumerNext:            {"CONSUMER.MSG.NEXT", ofConsumer, ""},
	ConsumerStepDown:        {"CONSUMER.LEADER.STEPDOWN", ofConsumer, "consumer_leader_stepdown"},
	ConsumerPeerRemove:      {"CONSUMER.PEER.REMOVE", ofConsumer, "consumer_remove_peer"},
	ConsumerPeerEvacuate:    {"CONSUMER.PEER.EVACUATE", ofConsumer, "consumer_evacuate_peer"},
	MetaStepDown:            {"META.LEADER.STEPDOWN", bare, "meta_leader_stepdown"},
	MetaRescueCall:          {"META.RESCUE", bare, "meta_rescue"},
	ServerRemove:            {"SERVER.REMOVE", bare, "meta_server_remove"},
	ServerEvacuate:          {"SERVER.EVACUATE", bare, "meta_server_evacuate"},
	AccountPurge:            {"ACCOUNT.PURGE", ofAccount, "account_purge"},
	AccountStreamMove:       {"ACCOUNT.STREAM.MOVE", ofAccountStream, "stream_update"},
	AccountStreamCancelMove: {"ACCOUNT.STREAM.CANCEL_MOVE", ofAccountStream, "stream_cancel_move"},
}

var callByVerb = func() map[string]Call {
	byVerb := make(map[string]Call, calls)
	for c := AccountInfo; c < calls; c++ {
		byVerb[callTable[c].verb] = c
	}
	return byVerb
}()

// Managing lists the subjects of calls that any server with streams accepts in the system account on behalf of all
// accounts. Calls that fetch messages, which must be made in the account of the stream, and calls for operators are not
// included.
var Managing = func() (list []string) {
	list = []string{apiPrefix + AccountInfo.String(), apiPrefix + "STREAM.>"}
	for c := ConsumerCreate; c <= ConsumerPeerEvacuate; c++ {
		if c != ConsumerNext {
			list = append(list, apiPrefix+c.String()+".>")
		}
	}
	return list
}()

// MayManage is a quick test for a subject that begins with "$JS.". It is true for the calls about streams, servers and
// accounts, and false for the frequent messages: acknowledgements, pulls, direct gets and writes to buckets.
func MayManage(subj []byte) bool {
	if bytes.HasPrefix(subj, []byte(ackRoot)) {
		return false
	}
	verb, ok := bytes.CutPrefix(subj, []byte(apiPrefix))
	if !ok {
		_, verb, _ = bytes.Cut(subj, []byte(".API."))
	}
	return len(verb) > 0 && (verb[0] == 'S' || verb[0] == 'A' || verb[0] == 'I')
}

const (
	apiRoot      = "$JS."
	apiPrefix    = "$JS.API."
	responseType = "io.nats.jetstream.api.v1."
)

// Prefix returns the start of the API's subjects in a domain. "" stands for calls without a domain.
func Prefix(domain string) string {
	if domain == "" {
		return apiPrefix
	}
	return apiRoot + domain + ".API."
}

// InBucket reports whether a client that uses a domain adds its prefix to a subject when publishing. Clients do so for
// key-value buckets.
func InBucket(subj string) bool {
	return strings.HasPrefix(subj, "$KV.") || strings.HasPrefix(subj, "$OBJ.")
}

// DomainLen returns the length of the domain prefix before the subject of a bucket.
func DomainLen(subj string) int {
	if !strings.HasPrefix(subj, apiRoot) {
		return 0
	}
	if _, rest, ok := strings.Cut(subj, ".API."); ok && InBucket(rest) {
		return len(subj) - len(rest)
	}
	return 0
}

func (c Call) String() string { return callTable[c].verb }

// ResponseType returns the "type" field of the response, or "" if the response is a message rather than JSON.
func (c Call) ResponseType() string {
	if callTable[c].response == "" {
		return ""
	}
	return responseType + callTable[c].response + "_response"
}

// Address holds the parts of an API subject. Parts that a call does not have are "".
type Address struct {
	Domain   string // of "$JS.<domain>.API."
	Call     Call
	Account  string
	Stream   string
	Consumer string
	Filter   string // the rest: the filter of a consumer, or the subject of a direct get
}

// ParseAddress parses an API subject. It returns false if the subject does not belong to any call, or has too many or
// too few tokens.
func ParseAddress(s string) (a Address, ok bool) {
	rest, ok := strings.CutPrefix(s, apiPrefix)
	if !ok {
		if rest, ok = strings.CutPrefix(s, apiRoot); !ok {
			return a, false
		}
		if a.Domain, rest, ok = strings.Cut(rest, "."); !ok || a.Domain == "" || a.Domain == "API" {
			return a, false
		}
		if rest, ok = strings.CutPrefix(rest, "API."); !ok {
			return a, false
		}
	}
	// The longest verb has three tokens, and no verb is a prefix of another.
	for end := 0; end < len(rest); end++ {
		next := strings.IndexByte(rest[end:], '.')
		if next < 0 {
			end = len(rest)
		} else {
			end += next
		}
		if c, known := callByVerb[rest[:end]]; known {
			a.Call = c
			return a, a.fill(strings.TrimPrefix(rest[end:], ".")) && len(rest[end:]) != 1
		}
	}
	return a, false
}

// ParseDirectLast parses the subject of a direct get that contains the subject whose last message is wanted. It returns
// false for all others, and for subjects with a domain, which ParseAddress handles.
func ParseDirectLast(s []byte) (stream, subj []byte, ok bool) {
	rest, ok := bytes.CutPrefix(s, directGetPrefix)
	if !ok || subject.HasEmptyToken(rest) {
		return nil, nil, false
	}
	return bytes.Cut(rest, dot)
}

var directGetPrefix, dot = []byte(apiPrefix + callTable[DirectGet].verb + "."), []byte(".")

func (a *Address) fill(rest string) bool {
	first, more, two := strings.Cut(rest, ".")
	if subject.HasEmptyToken(rest) && rest != "" {
		return false
	}
	switch callTable[a.Call].shape {
	case bare:
		return rest == ""
	case ofStream:
		a.Stream = first
		return first != "" && !two
	case ofStreamRest:
		a.Stream, a.Filter = first, more
		return first != ""
	case ofAccount:
		a.Account = first
		return first != "" && !two
	case ofAccountStream:
		a.Account, a.Stream = first, more
		return two && subject.Tokens(more) == 1
	case ofConsumer:
		a.Stream, a.Consumer = first, more
		return two && subject.Tokens(more) == 1
	default: // ofConsumerRest
		a.Stream = first
		a.Consumer, a.Filter, _ = strings.Cut(more, ".")
		return first != ""
	}
}

// String returns the subject.
func (a Address) String() string {
	var b strings.Builder
	b.WriteString(apiRoot)
	if a.Domain != "" {
		b.WriteString(a.Domain + ".")
	}
	b.WriteString("API." + callTable[a.Call].verb)
	for _, part := range []string{a.Account, a.Stream, a.Consumer, a.Filter} {
		if part != "" {
			b.WriteString("." + part)
		}
	}
	return b.String()
}

// DirectGroup is the queue group of all servers that answer direct gets.
const DirectGroup = "_sys_"
