package differ

import (
	"maps"
	"slices"
	"strconv"
	"time"
)

// shrinkFor limits the search for a smaller case.
const shrinkFor = 20 * time.Second

// shrink removes steps, and then parts of steps, while the same difference still occurs. If it returns no difference,
// the original one was a coincidence.
func shrink(p table, c Case) (Case, []Difference, error) {
	found, err := p.play(c)
	if err != nil || len(found) == 0 {
		return c, nil, err
	}
	c = c[:found[0].Step+1]
	whole, first := c, found
	p.hurry(true)
	wanted, end := found[0].signature(), time.Now().Add(shrinkFor)
	same := func(smaller Case) bool {
		if err != nil || time.Now().After(end) {
			return false
		}
		again, failed := p.play(smaller)
		if failed != nil {
			err = failed
		}
		if len(again) == 0 || again[0].signature() != wanted {
			return false
		}
		c = smaller[:again[0].Step+1]
		return true
	}
	for _, size := range []int{6, 1} {
		for end := len(c) - 1; end > 0; end = min(end, len(c)) - size {
			same(withoutSteps(c, max(0, end-size), end))
		}
	}
	for i := 0; i < len(c); i++ {
		for _, path := range c[i].parts() {
			if i >= len(c) {
				break
			}
			smaller := slices.Clone(c)
			smaller[i] = c[i].without(path)
			same(smaller)
		}
	}
	p.hurry(false)
	if err != nil {
		return whole, first, err
	}
	if found, err = p.play(c); len(found) == 0 {
		return whole, first, err
	}
	return c, found, err
}

// withoutSteps returns the case without some steps. Pauses stay, because the servers would otherwise race with the next
// step, which gives other differences of the same kind.
func withoutSteps(c Case, from, to int) Case {
	pauses := slices.DeleteFunc(slices.Clone(c[from:to]), func(s Step) bool { return s.Verb != look || s.Batch == 0 })
	return slices.Concat(c[:from], pauses, c[to:])
}

// parts returns the paths to everything in a step that can be removed. The last ones come first, so that the indexes of
// list elements stay valid.
func (s *Step) parts() (paths [][]string) {
	for _, key := range slices.Sorted(maps.Keys(s.Header)) {
		paths = append(paths, []string{"header", key})
	}
	var into func(path []string, v any)
	into = func(path []string, v any) {
		switch v := v.(type) {
		case object:
			for _, key := range slices.Sorted(maps.Keys(v)) {
				into(append(slices.Clone(path), key), v[key])
			}
		case []any:
			for i := range v {
				into(append(slices.Clone(path), strconv.Itoa(i)), v[i])
			}
		}
		if len(path) > 1 {
			paths = append(paths, path)
		}
	}
	into([]string{"body"}, s.Body)
	slices.Reverse(paths)
	return paths
}

// without returns the step without one of its parts.
func (s Step) without(path []string) Step {
	if path[0] == "header" {
		s.Header = maps.Clone(s.Header)
		delete(s.Header, path[1])
		return s
	}
	s.Body = cut(s.Body, path[1:])
	return s
}

// cut removes the value at path, if it still exists.
func cut(v any, path []string) any {
	switch v := v.(type) {
	case object:
		inner, ok := v[path[0]]
		if !ok {
			return v
		}
		v = maps.Clone(v)
		if len(path) == 1 {
			delete(v, path[0])
		} else {
			v[path[0]] = cut(inner, path[1:])
		}
		return v
	case []any:
		i, err := strconv.Atoi(path[0])
		if err != nil || i >= len(v) {
			return v
		}
		v = slices.Clone(v)
		if len(path) == 1 {
			return slices.Delete(v, i, i+1)
		}
		v[i] = cut(v[i], path[1:])
		return v
	}
	return v
}
