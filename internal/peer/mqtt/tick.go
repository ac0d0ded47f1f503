package mqtt

import (
	"fmt"

	"dunlin/internal/proto/sysapi"
)

// stuckTicks is for how many of them a client waits for an answer.
const stuckTicks = 4

// tick comes every tickInterval. It tells the groups that the client is still working, asks again where an answer was lost, and ends a connection
// whose client waits for an acknowledgement that does not come.
func (c *conn) tick(poll bool) {
	q := c.client.Queue()
	q.Lock()
	if q.Closing() { // end stores the last record
		q.Unlock()
		return
	}
	waits := len(c.owed) > 0
	if !waits || c.answered != c.answeredThen {
		c.ticks = 0
	}
	c.answeredThen = c.answered
	c.ticks++
	stuck := c.ticks > stuckTicks
	if c.saving && c.savedThen == c.saves { // its answer was lost
		c.savedLater = append(c.savedNow, c.savedLater...)
		c.beginSave()
	}
	c.savedThen = c.saves
	if poll && waits { // an answer that has not come by the next time was lost with the leader
		c.ticks = stuckTicks
	}
	if poll || c.reading && c.readAt == c.flow.Next() {
		c.behind, c.reading = true, false
		c.read()
	}
	c.readAt = c.flow.Next()
	c.tickPass(poll)
	c.tickRetained(poll)
	if c.persistent && c.changed && !c.saving {
		c.beginSave()
	}
	c.renew()
	q.Unlock()
	if stuck {
		c.client.LogError(fmt.Sprintf("MQTT client %q is disconnected, so that it publishes again: the streams do not answer", c.id))
		c.client.Close(sysapi.InternalClient)
	}
}
