package streamapi

import (
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
)

// checkConsumerKeys checks the metadata of c, which is to replace old unless that is nil.
func checkConsumerKeys(c *jsapi.ConsumerConfig, old *partition.Consumer, of *jsapi.StreamConfig) *jsapi.Error {
	if old == nil {
		return jsapi.CheckConsumerKeys(c, nil, of)
	}
	return jsapi.CheckConsumerKeys(c, old.Saved.Config, of)
}
