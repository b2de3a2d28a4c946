package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// selectRows returns the workloads that match two comma-separated lists. An empty list of primitives
// matches all. Selecting nothing is an error, so that a typing mistake cannot pass the comparison.
func selectRows(seedList, primitiveList string) ([]workload, error) {
	wanted, err := parsePrimitives(primitiveList)
	if err != nil {
		return nil, err
	}
	var rows []workload
	for item := range strings.SplitSeq(seedList, ",") {
		first, last, err := parseRange(item)
		if err != nil {
			return nil, err
		}
		for seed := first; seed <= last; seed++ {
			if w := draw(seed); slices.Contains(wanted, w.primitive) {
				rows = append(rows, w)
			}
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("none of the rows %s uses %s", seedList, primitiveList)
	}
	return rows, nil
}

func parsePrimitives(list string) ([]primitive, error) {
	if list == "" {
		return primitives, nil
	}
	var wanted []primitive
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(primitives, primitive(name)) {
			return nil, fmt.Errorf("unknown primitive %q: use one of %v", name, primitives)
		}
		wanted = append(wanted, primitive(name))
	}
	return wanted, nil
}

func parseRange(text string) (first, last int, err error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.Atoi(from)
	last, lastErr := strconv.Atoi(to)
	if firstErr != nil || lastErr != nil || first < 1 || last < first {
		return 0, 0, fmt.Errorf("invalid rows %q: use positive seeds and ranges, such as 7,20-30", text)
	}
	return first, last, nil
}
