package meta

import (
	"slices"

	"dunlin/internal/base/raftid"
	"dunlin/internal/proto/subject"
)

// treeDepthMax is how many tokens of a subject the tree distinguishes. It treats any further ones as ">", which bounds
// its memory and the depth of its recursion.
const treeDepthMax = 16

// subjectTree finds the streams whose subjects may overlap a subject. Each node stands for the tokens that lead to it.
// A stream is listed once for each of its subjects.
type subjectTree struct {
	children map[string]*subjectTree // by the next token, which may be "*"
	ending   []raftid.Group          // streams with a subject that ends here
	rest     []raftid.Group          // streams with a subject that continues with ">"
}

// update adds a stream's subject, or removes it. subj is what remains of the subject after depth tokens.
func (t *subjectTree) update(subj string, depth int, id raftid.Group, member bool) {
	token, rest, more := subject.Next(subj)
	if subject.IsRest(token) || depth == treeDepthMax {
		t.rest = updateList(t.rest, id, member)
		return
	}
	child := t.children[token]
	if child == nil {
		if t.children == nil {
			t.children = map[string]*subjectTree{}
		}
		child = new(subjectTree)
		t.children[token] = child
	}
	if more {
		child.update(rest, depth+1, id, member)
	} else {
		child.ending = updateList(child.ending, id, member)
	}
	if len(child.children)+len(child.ending)+len(child.rest) == 0 {
		delete(t.children, token)
	}
}

func updateList(list []raftid.Group, id raftid.Group, member bool) []raftid.Group {
	if member {
		return append(list, id)
	}
	if at := slices.Index(list, id); at >= 0 {
		return slices.Delete(list, at, at+1)
	}
	return list
}

// collect adds to found every stream with a subject that overlaps subj, and possibly a few others.
func (t *subjectTree) collect(subj string, found streamSet) {
	for _, id := range t.rest {
		found[id] = struct{}{}
	}
	token, rest, more := subject.Next(subj)
	visit := func(child *subjectTree) {
		if child == nil {
			return
		}
		if !more || subject.IsRest(token) {
			for _, id := range child.ending {
				found[id] = struct{}{}
			}
		}
		if subject.IsRest(token) {
			child.collect(token, found)
		} else if more {
			child.collect(rest, found)
		}
	}
	if !subject.IsAny(token) && !subject.IsRest(token) {
		visit(t.children[token])
		visit(t.children["*"])
		return
	}
	for _, child := range t.children {
		visit(child)
	}
}
