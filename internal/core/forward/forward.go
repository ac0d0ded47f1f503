package forward

// Kind is a kind of origin or target of a message.
type Kind uint8

// The kinds. Those before Route are on this server.
const (
	// Client is a client's connection, or one of the server's own clients.
	Client Kind = iota
	// Stream is a subscription of another account that has imported the subject.
	Stream
	// Service is a service import: another account answers.
	Service
	// Answer leads replies back to the requesting account.
	Answer
	// Route is another server of the cluster.
	Route
	// Gateway is another cluster.
	Gateway
	// Return leads replies back to the cluster that sent the request.
	Return
	// Leaf is a leaf node of this server: a server at the edge that has connected to this one.
	Leaf
	// Hub is a server that this one is a leaf node of.
	Hub
	// Distant is a leaf node of another server of the cluster. Messages for it are sent to that server.
	Distant
	kinds
)

// String is the name of the kind in the log and in monitoring.
func (k Kind) String() string {
	return [kinds]string{"Client", "Account", "Account", "Account", "Router", "Gateway", "Gateway", "Leafnode", "Leafnode", "Router"}[k%kinds]
}

// Local reports whether the kind is on this server.
func (k Kind) Local() bool { return k < Route }

// Edge reports whether the kind is a connection between a leaf node and its hub, on either side.
func (k Kind) Edge() bool { return k == Leaf || k == Hub }

// Falls reports whether queue group members there get messages only while the cluster itself has no member.
func (k Kind) Falls() bool { return k.Edge() || k == Distant }

// Crosses reports whether messages sent there continue in another account.
func (k Kind) Crosses() bool { return k == Service || k == Answer }

// table has a row for each origin and a column for each target. A message that has passed to another account starts
// again there, as if a client had published it, unless it is a request from a hub.
var table = [kinds][kinds]bool{
	Client: {Client: true, Stream: true, Service: true, Answer: true, Route: true, Gateway: true, Return: true, Leaf: true, Hub: true, Distant: true},
	// The server where a request was published passes it to the account that answers.
	Route:   {Client: true, Stream: true, Answer: true, Leaf: true},
	Gateway: {Client: true, Stream: true, Answer: true, Route: true, Leaf: true, Distant: true},
	// A hub treats its leaf nodes like clients.
	Leaf: {Client: true, Stream: true, Service: true, Answer: true, Route: true, Gateway: true, Return: true, Leaf: true, Hub: true, Distant: true},
	// Each server of a cluster has its own connection to the hub.
	Hub: {Client: true, Stream: true, Service: true, Answer: true, Leaf: true},
}

// Reaches reports whether a message from origin may be sent to a target.
func Reaches(origin, target Kind) bool { return table[origin%kinds][target%kinds] }

// Reroutes reports whether a message from origin that was sent to a queue group without any remaining member here is
// offered to another server. The sending server did not know that yet: this server's change of interest was still on
// its way. A server announces to all others that it has no member left before it passes a message on, so a message
// visits each server at most once.
func Reroutes(origin Kind) bool { return origin == Route }
