package streamapi

import (
	"errors"
	"fmt"
	"sync/atomic"

	"dunlin/internal/engine/archive"
	"dunlin/internal/proto/jsapi"
)

const (
	// restoresMax is how many streams a server restores at the same time. Each takes up to 10 MB for decompression,
	// so an account with a limit on its bytes gets only restoresLimited of them.
	restoresMax     = 64
	restoresLimited = 8
	// roomCheckBytes is the number of bytes after which to check again that there is enough room.
	roomCheckBytes = 1 << 20
	// addedHeaderBytes is what a stream may have added to a message of max_payload bytes.
	addedHeaderBytes = 64 << 10
	// removedShare: an archive in the older format may remove messages that it has added. Their files and ids stay until
	// the end, so a share of them counts.
	removedShare = 4
)

var (
	errRestores        = fmt.Errorf("this server is already restoring %d streams; try again later", restoresMax)
	errAccountRestores = fmt.Errorf("this server is already restoring %d streams of the account; try again later", restoresLimited)
)

// restores counts the restores of a server or an account that are reading their archives.
type restores struct {
	jobs  atomic.Int64
	bytes [2]atomic.Int64 // by type of storage
}

// restoreRoom is what one restore takes of its account and its server.
type restoreRoom struct {
	svc     *Service
	config  *jsapi.StreamConfig
	added   uint64 // bytes of all messages so far
	checkAt uint64 // the value of added at which to check again
	counted int64  // its part of restores.bytes
}

// enter counts the restore, or returns why it has to wait. Unless it fails, leave must follow.
func (r *restoreRoom) enter() error {
	_, limited := r.svc.Quota.Left(r.config)
	all, own := r.svc.api.restores.jobs.Add(1), r.svc.restores.jobs.Add(1)
	switch {
	case all > restoresMax:
		r.leave()
		return errRestores
	case limited && own > restoresLimited:
		r.leave()
		return errAccountRestores
	}
	return nil
}

func (r *restoreRoom) leave() {
	r.count(0)
	r.svc.api.restores.jobs.Add(-1)
	r.svc.restores.jobs.Add(-1)
}

func (r *restoreRoom) count(bytes int64) {
	r.svc.api.restores.bytes[r.config.Storage].Add(bytes - r.counted)
	r.svc.restores.bytes[r.config.Storage].Add(bytes - r.counted)
	r.counted = bytes
}

// grow notes a message of size bytes, which is added to the held ones. It reports whether a check is due.
func (r *restoreRoom) grow(held, size uint64) (due bool) {
	if due = r.added >= r.checkAt; due {
		r.count(int64(held + (r.added-held)/removedShare))
		r.checkAt = r.added + roomCheckBytes
	}
	r.added += size
	return due
}

// check returns an error unless the account and the server have room for all their restores, and for more bytes.
func (r *restoreRoom) check(more int64) error {
	s, kind := r.svc, r.config.Storage
	if left, limited := s.Quota.Left(r.config); limited && s.restores.bytes[kind].Load()+more > left {
		return jsapi.ErrAccountResourcesExceeded
	}
	if err := s.Env.Quota.CheckRoom(kind, s.api.restores.bytes[kind].Load()+more); err != nil {
		return err
	}
	if kind == jsapi.FileStorage && !s.Env.Quota.Disk.Accepts() {
		return jsapi.ErrStorageResourcesExceeded
	}
	return nil
}

// limits are the limits for the archive.
func (r *restoreRoom) limits() (l archive.Limits) {
	if most := r.svc.Env.Quota.Limits().Payload; most > 0 {
		l.MessageBytes = most + addedHeaderBytes
	}
	if left, limited := r.svc.Quota.Left(r.config); limited {
		l.ConsumerBytes = max(1, left)
	}
	return l
}

// withAdvice says what to do about a message that is too large.
func withAdvice(err error) error {
	if _, ok := errors.AsType[*archive.SizeError](err); ok {
		return fmt.Errorf("%w, which exceeds the maximum payload size; raise max_payload to restore this stream", err)
	}
	return err
}
