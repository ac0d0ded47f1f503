package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"sync"
)

const (
	blockSize  = aes.BlockSize
	sectorSize = 512
	xtsKeySize = 64
)

// xts is the disk cipher of IEEE 1619. golang.org/x/crypto also has it, but takes many times as long.
type xts struct {
	encryptBlocks, encryptPlaces func([]byte)
	data                         cipher.Block
}

func newXTS(key []byte) (*xts, error) {
	data, err := aes.NewCipher(key[:xtsKeySize/2])
	if err != nil {
		return nil, err
	}
	blocks, err := newBlocks(key[:xtsKeySize/2])
	if err != nil {
		return nil, err
	}
	places, err := newBlocks(key[xtsKeySize/2:])
	return &xts{blocks, places, data}, err
}

// sector is a part of a sector of the file, or all of it.
type sector struct {
	blocks []byte
	// places holds the values that each block is mixed with before and after encryption. They depend on its place in
	// the file.
	places [sectorSize]byte
	number [blockSize]byte
}

// next takes the blocks that are in the same sector as the first, at a position of the file. It returns the others.
func (s *sector) next(x *xts, blocks []byte, position int64) []byte {
	binary.LittleEndian.PutUint64(s.number[:], uint64(position/sectorSize))
	clear(s.number[8:])
	x.encryptPlaces(s.number[:])
	low, high := binary.LittleEndian.Uint64(s.number[:]), binary.LittleEndian.Uint64(s.number[8:])
	skip := int(position % sectorSize)
	s.blocks = blocks[:min(len(blocks), sectorSize-skip)]
	for at := -skip; at < len(s.blocks); at += blockSize {
		if at >= 0 {
			binary.LittleEndian.PutUint64(s.places[at:], low)
			binary.LittleEndian.PutUint64(s.places[at+8:], high)
		}
		low, high = low<<1^high>>63*0x87, high<<1|low>>63 // a multiplication by x in GF(2^128)
	}
	return blocks[len(s.blocks):]
}

// sectors avoid the heap allocations that the ciphers of the standard library would otherwise cause on each call.
var sectors = sync.Pool{New: func() any { return new(sector) }}

// encrypt encrypts whole blocks in place. They begin at the given position of the file.
func (x *xts) encrypt(blocks []byte, position int64) {
	s := sectors.Get().(*sector)
	defer sectors.Put(s)
	for len(blocks) > 0 {
		blocks = s.next(x, blocks, position)
		subtle.XORBytes(s.blocks, s.blocks, s.places[:])
		x.encryptBlocks(s.blocks)
		subtle.XORBytes(s.blocks, s.blocks, s.places[:])
		position += int64(len(s.blocks))
	}
}

// decrypt is the inverse of encrypt. Blocks that were never written stay zeros.
func (x *xts) decrypt(blocks []byte, position int64) {
	s := sectors.Get().(*sector)
	defer sectors.Put(s)
	for len(blocks) > 0 {
		blocks = s.next(x, blocks, position)
		for at := 0; at < len(s.blocks); at += blockSize {
			block, place := s.blocks[at:at+blockSize], s.places[at:at+blockSize]
			if binary.LittleEndian.Uint64(block)|binary.LittleEndian.Uint64(block[8:]) == 0 {
				continue
			}
			subtle.XORBytes(block, block, place)
			x.data.Decrypt(block, block)
			subtle.XORBytes(block, block, place)
		}
		position += int64(len(s.blocks))
	}
}
