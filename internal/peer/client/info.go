package client

import (
	"encoding/json"

	"dunlin/internal/core/perm"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/sysapi"
)

var _ broker.Requestor = (*Client)(nil)

// Info describes the client to events and services.
func (c *Client) Info(much broker.Detail) sysapi.ClientInfo {
	info := sysapi.ClientInfo{RTT: c.conn.RTT()}
	if acc := c.account.Load(); acc != nil {
		info.Account = acc.Name
	}
	if much == broker.Brief {
		return info
	}
	cfg := c.host.Config()
	info.Server, info.Cluster, info.Alternates = cfg.Info.ServerName, cfg.Info.Cluster, c.host.OtherClusters()
	if much == broker.AndServer {
		return info
	}
	d := c.Describe()
	start := c.start.UTC()
	info.Start, info.Host, info.ID = &start, d.IP, c.id
	info.User, info.Name, info.Lang, info.Version = d.User, d.Name, d.Lang, d.Version
	info.Kind, info.ClientType = "Client", c.typ.Protocol()
	if id := c.Identity(); id != nil {
		id.DescribeClaims(&info)
	}
	if d.MQTTClient != "" {
		info.ClientType, info.MQTTClient = sysapi.TypeMQTT, d.MQTTClient
	}
	return info
}

// Permissions implements broker.Sender.
func (c *Client) Permissions() perm.Set { return c.grant.Load().Permissions.Copy() }

// RequestInfo implements broker.Requestor.
func (c *Client) RequestInfo(dst []byte, much broker.Detail, service string) []byte {
	info := c.Info(much)
	info.Service = service
	text, err := json.Marshal(&info)
	if err != nil { // cannot happen: all fields are plain
		return dst
	}
	return append(dst, text...)
}
