package disk

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// WriteSealed writes a small file atomically: the magic, a CRC-32C of the rest, and v as JSON.
func WriteSealed(fsys FS, path, magic string, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	whole := binary.LittleEndian.AppendUint32([]byte(magic), crc32.Checksum(body, castagnoli))
	return Replace(fsys, path, append(whole, body...))
}

// ReadSealed reads a file that writeSealed has written. If it does not exist, it returns the disk's error for that.
func ReadSealed(fsys FS, path, magic string, into any) error {
	text, err := Read(fsys, path)
	if err != nil {
		return err
	}
	head := len(magic) + 4
	if len(text) < head || string(text[:len(magic)]) != magic {
		return WrongMagic(path, text, magic)
	}
	if want, got := binary.LittleEndian.Uint32(text[len(magic):]), crc32.Checksum(text[head:], castagnoli); got != want {
		return Damaged("%s is damaged: its checksum is %08x, not %08x", path, got, want)
	}
	if err := json.Unmarshal(text[head:], into); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
