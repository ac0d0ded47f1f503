package ocsp

import (
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/crypto/ocsp"

	"dunlin/internal/base/disk"
)

const (
	// cacheMax is the maximum number of certificates in the cache.
	cacheMax  = 8192
	fileMax   = 2 * cacheMax * answerMax / 10 // far more than that many normal answers need
	cacheFile = "answers.json"
)

// cache keeps the latest answer for each certificate.
type cache struct {
	fs disk.FS

	mu      sync.Mutex
	cfg     CacheConfig
	answers map[fingerprint]*kept
	changed bool
	hits    int64
	misses  int64
}

// kept is an answer in the cache. One that was read from disk is not verified until it is used: answer is nil.
type kept struct {
	raw    []byte
	answer *answer
	claim  *ocsp.Response // raw, parsed without checking the signature; nil until revoked needs it
}

// revoked reports whether the answer is that the certificate was revoked.
func (k *kept) revoked() bool {
	if k.answer != nil {
		return k.answer.Status == ocsp.Revoked
	}
	if k.claim == nil {
		var err error
		if k.claim, err = ocsp.ParseResponse(k.raw, nil); err != nil { // it is useless, and may be dropped
			k.claim = &ocsp.Response{Status: ocsp.Unknown}
		}
	}
	return k.claim.Status == ocsp.Revoked
}

// get returns the answer for cert, which may be out of date, or nil.
func (c *cache) get(cert, issuer *x509.Certificate) *answer {
	id := printOf(cert)
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.answers[id]
	if k == nil {
		return nil
	}
	if k.answer == nil {
		a, err := read(k.raw, cert, issuer, time.Time{})
		if err != nil {
			delete(c.answers, id)
			return nil
		}
		k.answer = a
	}
	return k.answer
}

// put stores a for cert and returns it, unless there already is a later answer: an attacker between server and
// responder could repeat an answer from before a certificate was revoked.
func (c *cache) put(cert *x509.Certificate, a *answer) *answer {
	id := printOf(cert)
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.answers[id]
	if old != nil && old.answer != nil && old.answer.ThisUpdate.After(a.ThisUpdate) {
		later := *old.answer
		later.asked = a.asked // it now answers this question
		return &later
	}
	if old == nil && len(c.answers) >= cacheMax {
		c.makeRoom()
	}
	c.answers[id] = &kept{raw: a.raw, answer: a}
	c.changed = true
	return a
}

// makeRoom drops expired answers or, if there are none, any answer. It only drops the information that a certificate
// was revoked if the cache contains nothing else. The caller holds mu.
func (c *cache) makeRoom() {
	var one fingerprint
	before, now, found := len(c.answers), time.Now(), false
	for id, k := range c.answers {
		switch {
		case found && k.answer == nil: // from disk: parsing it takes time
		case k.revoked():
			if !found && !c.cfg.PreserveRevoked {
				one = id
			}
		default:
			one, found = id, true
			if k.answer != nil && k.answer.current(now, 0, DefaultTTL) != nil {
				delete(c.answers, id)
			}
		}
	}
	if len(c.answers) == before {
		delete(c.answers, one)
	}
}

func (c *cache) off() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.Off
}

// count records whether the cache had an answer.
func (c *cache) count(hit bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if hit {
		c.hits++
	} else {
		c.misses++
	}
}

// load adds the answers on disk.
func (c *cache) load() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cfg.Dir == "" {
		return nil
	}
	path := filepath.Join(c.cfg.Dir, cacheFile)
	text, err := readFile(c.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot read the cache of OCSP responses: %w", err)
	}
	var list map[string][]byte
	if err := json.Unmarshal(text, &list); err != nil {
		return fmt.Errorf("the cache of OCSP responses in %s is damaged; starting with an empty one: %w", path, err)
	}
	for name, raw := range list {
		var id fingerprint
		if n, err := hex.Decode(id[:], []byte(name[:min(len(name), 2*len(id))])); err != nil || n != len(id) || len(raw) > answerMax || len(c.answers) >= cacheMax {
			continue
		}
		if c.answers[id] == nil {
			c.answers[id] = &kept{raw: raw}
		}
	}
	return nil
}

func readFile(fsys disk.FS, path string) ([]byte, error) {
	f, err := fsys.Open(path)
	if err != nil {
		return nil, err
	}
	size, err := f.Size()
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if size > fileMax {
		return nil, fmt.Errorf("%s has %d bytes, more than %d", path, size, int64(fileMax))
	}
	return disk.Read(fsys, path)
}

// save writes the cache to disk if it has changed.
func (c *cache) save() error {
	c.mu.Lock()
	dir := c.cfg.Dir
	if !c.changed || dir == "" {
		c.mu.Unlock()
		return nil
	}
	list := make(map[string][]byte, len(c.answers))
	for id, k := range c.answers {
		list[hex.EncodeToString(id[:])] = k.raw
	}
	c.changed = false
	c.mu.Unlock()
	text, err := json.Marshal(list)
	if err == nil {
		err = c.fs.MakeDir(dir)
	}
	if err == nil {
		err = disk.Replace(c.fs, filepath.Join(dir, cacheFile), text)
	}
	if err != nil {
		c.mu.Lock()
		c.changed = true
		c.mu.Unlock()
		return fmt.Errorf("cannot save the cache of OCSP responses: %w", err)
	}
	return nil
}

// Stats are what monitoring shows of the cache.
type Stats struct {
	Hits, Misses                      int64
	Responses, Revoked, Good, Unknown int64
}

func (c *cache) stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := Stats{Hits: c.hits, Misses: c.misses, Responses: int64(len(c.answers))}
	for _, k := range c.answers {
		switch {
		case k.answer == nil:
		case k.answer.Status == ocsp.Good:
			s.Good++
		case k.answer.Status == ocsp.Revoked:
			s.Revoked++
		default:
			s.Unknown++
		}
	}
	return s
}
