package raftid

// Run is the time from one start of a server to the next, with how far its disk got in that time.
type Run struct {
	ID      uint32 `json:"i,omitempty"` // random; 0 if the disk has no record of the run
	Journal uint64 `json:"j,omitempty"` // the synced end of the journal
	Votes   uint64 `json:"v,omitempty"` // the index of the last synced vote
}
