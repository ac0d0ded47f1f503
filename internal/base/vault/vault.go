package vault

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"dunlin/internal/base/disk"
)

const (
	headSize  = 4096 // so that blocks of the disk hold whole blocks of the content
	magic     = "dunlin vault 1\n\x00"
	idAt      = len(magic)
	sealedAt  = idAt + 8
	nonceSize = 12
	tagSize   = 16
	headEnd   = sealedAt + nonceSize + xtsKeySize + tagSize
)

// key is the key of a folder.
type key struct {
	id   uint64 // never 0
	seal cipher.AEAD
}

// newKey derives a key from the configured secret. It returns nil for "".
func newKey(secret string) (*key, error) {
	if secret == "" {
		return nil, nil
	}
	derived, err := hkdf.Key(sha256.New, []byte(secret), nil, "dunlin vault 1", 32+8)
	if err != nil {
		return nil, fmt.Errorf("the encryption key: %w", err)
	}
	block, err := aes.NewCipher(derived[:32])
	if err != nil {
		return nil, err
	}
	seal, err := cipher.NewGCMWithRandomNonce(block)
	return &key{binary.LittleEndian.Uint64(derived[32:]) | 1, seal}, err
}

// vault is a file system with encrypted files.
type vault struct {
	disk.FS
	key *key
}

// Create implements disk.FS.
func (v *vault) Create(name string) (disk.File, error) {
	f, err := v.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return v.begin(f, name)
}

// begin gives a file its own key. Its previous content becomes unreadable.
func (v *vault) begin(f disk.File, name string) (disk.File, error) {
	own := make([]byte, xtsKeySize)
	_, _ = rand.Read(own) // never fails
	head := make([]byte, headSize)
	v.key.lock(head, own)
	x, err := newXTS(own)
	if err == nil {
		_, err = f.WriteAt(head, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, errors.Join(err, f.Close()))
	}
	return &file{File: f, cipher: x}, nil
}

// Open implements disk.FS.
func (v *vault) Open(name string) (disk.File, error) {
	f, err := v.FS.Open(name)
	if err != nil {
		return nil, err
	}
	head, err := readHead(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, errors.Join(err, f.Close()))
	}
	if len(bytes.Trim(head, "\x00")) == 0 { // a crash came before the first sync
		return v.begin(f, name)
	}
	own, err := v.key.unlock(head)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, errors.Join(err, f.Close()))
	}
	x, err := newXTS(own)
	return &file{File: f, cipher: x}, err
}

// List implements disk.FS.
func (v *vault) List(dir string) ([]disk.Entry, error) {
	list, err := v.FS.List(dir)
	for i := range list {
		list[i].Size = sizeOf(list[i].Size)
	}
	return list, err
}

// readHead reads the header of a file, without the zeros at its end. The file may be shorter.
func readHead(f io.ReaderAt) ([]byte, error) {
	head := make([]byte, headEnd)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return head, nil
}

// lock writes a header that contains the file's own key.
func (k *key) lock(head, own []byte) {
	copy(head, magic)
	binary.LittleEndian.PutUint64(head[idAt:], k.id)
	k.seal.Seal(head[sealedAt:sealedAt], nil, own, nil)
}

var (
	errOtherKey = errors.New("the file is encrypted with another key")
	errDamaged  = disk.Damaged("the beginning of the file is damaged, so it cannot be decrypted")
)

// unlock returns the file's own key.
func (k *key) unlock(head []byte) ([]byte, error) {
	if string(head[:idAt]) != magic {
		return nil, errDamaged
	}
	if binary.LittleEndian.Uint64(head[idAt:]) != k.id {
		return nil, errOtherKey
	}
	own, err := k.seal.Open(nil, nil, head[sealedAt:headEnd], nil)
	if err != nil {
		return nil, errDamaged
	}
	return own, nil
}
