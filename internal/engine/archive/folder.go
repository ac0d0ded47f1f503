package archive

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"dunlin/internal/proto/jsapi"
)

// The older format is a tar with these files, in this order. Their names are only compared with known ones, and never
// become names of files here.
//
//	meta.inf           the configuration, which the client that restores the stream has already sent
//	msgs/NUMBER.blk    messages, by number
//	msgs/index.db      which of them are left
//	obs/NAME/meta.inf  a consumer's configuration
//	obs/NAME/o.dat     its positions
const (
	messagesPrefix  = "msgs/"
	blockSuffix     = ".blk"
	indexFile       = "msgs/index.db"
	consumersFolder = "obs/"
	configFile      = "meta.inf"
	positionsFile   = "o.dat"
)

// folder reads the older format.
type folder struct {
	to       Handler
	in       reader // of the current file
	last     uint64 // sequence
	consumer *Consumer
}

// endless reports the end of its data as an error: a tar ends earlier, with empty blocks.
type endless struct{ io.Reader }

func (e endless) Read(b []byte) (int, error) {
	n, err := e.Reader.Read(b)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func readFolder(from io.Reader, h Handler, b *budget) error {
	f := folder{to: h, in: reader{Reader: bufio.NewReaderSize(nil, bufferBytes), budget: b}}
	files := tar.NewReader(endless{&expansion{from, b}})
	for {
		file, err := files.Next()
		if errors.Is(err, io.EOF) {
			return f.endConsumer()
		}
		if err == nil {
			f.in.Reset(files)
			err = f.read(file)
		}
		if err != nil {
			return cut(err)
		}
	}
}

func (f *folder) read(file *tar.Header) error {
	name := file.Name
	known := name == configFile || strings.HasPrefix(name, "meta.") || strings.HasPrefix(name, messagesPrefix) || strings.HasPrefix(name, consumersFolder)
	if file.Typeflag != tar.TypeReg || !known || strings.Contains(name, "..") {
		return damaged("it has an unknown file %.64q", name)
	}
	if isSparse(file) {
		return damaged("it has a sparse file %.64q", name)
	}
	if name == indexFile {
		return f.readIndex(file.Size)
	}
	if strings.HasPrefix(name, messagesPrefix) && strings.HasSuffix(name, blockSuffix) {
		return f.readBlock(file.Size)
	}
	rest, ok := strings.CutPrefix(name, consumersFolder)
	if !ok {
		return nil
	}
	name, rest, ok = strings.Cut(rest, "/")
	if !ok || name == "" || len(name) > nameMax {
		return damaged("it has an unknown file %.64q", file.Name)
	}
	return f.readConsumer(name, rest, file.Size)
}

// isSparse reports whether the tar reader makes up zeros for a file. No limit would count them.
func isSparse(file *tar.Header) bool {
	for key := range file.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return false
}

func (f *folder) readConsumer(name, file string, size int64) error {
	if file != configFile && file != positionsFile {
		return nil
	}
	cost := costOfPositions
	if file == configFile {
		cost = costOfJSON
	}
	text, err := f.in.consumerText(size, cost)
	if err != nil {
		return err
	}
	if file == configFile {
		if err := f.endConsumer(); err != nil {
			return err
		}
		f.consumer = &Consumer{Name: name, Config: new(jsapi.ConsumerConfig)}
		if err := json.Unmarshal(text, f.consumer.Config); err != nil {
			return fmt.Errorf("consumer %q: %w", name, err)
		}
		return nil
	}
	if f.consumer == nil || f.consumer.Name != name {
		return damaged("consumer %q has no configuration", name)
	}
	f.consumer.Positions, err = parsePositions(text)
	return err
}

// endConsumer passes on the last consumer: one that was never used has no positions.
func (f *folder) endConsumer() error {
	c := f.consumer
	if f.consumer = nil; c == nil {
		return nil
	}
	return f.to.Consumer(c)
}
