package streamapi

import (
	"fmt"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
)

// checkDeadLetter returns an error if the requester may not have dead letters published to the subject in metadata. A
// subject that was already set before stays allowed, so that a client can repeat or update an existing configuration.
func (r *request) checkDeadLetter(metadata, before map[string]string) error {
	to := metadata[jsapi.MetaDeadLetter]
	switch {
	case to == "" || to == before[jsapi.MetaDeadLetter]:
		return nil
	case perm.IsControl([]byte(to)):
		return fmt.Errorf("%s is %q, which is reserved for the server; choose a subject that a stream stores", jsapi.MetaDeadLetter, to)
	case jsapi.Denied(r.msg.Header, jsapi.MetaDeadLetter):
		return fmt.Errorf("permissions violation: %s is %q; choose a subject that you may publish to in the stream's account", jsapi.MetaDeadLetter, to)
	}
	return nil
}

// checkConsumerDeadLetter is checkDeadLetter for a consumer. old is nil if it is new.
func (r *request) checkConsumerDeadLetter(c *jsapi.ConsumerConfig, old *partition.Consumer) *jsapi.Error {
	var before map[string]string
	if old != nil {
		before = old.Saved.Config.Metadata
	}
	if err := r.checkDeadLetter(c.Metadata, before); err != nil {
		return jsapi.ErrConsumerCreate.With(err)
	}
	return nil
}

// allowsDeadLetter is checkDeadLetter for a stream. If the subject is not allowed, it sends an error and returns false.
func (r *request) allowsDeadLetter(c *jsapi.StreamConfig) bool {
	if c.Metadata[jsapi.MetaDeadLetter] == "" {
		return true
	}
	var before map[string]string
	if old := r.svc.accountStreams().Named(c.Name); old != nil {
		before = old.Metadata
	}
	if err := r.checkDeadLetter(c.Metadata, before); err != nil {
		r.fail(jsapi.ErrStreamInvalidConfig.With(err))
		return false
	}
	return true
}
