package core

// Ranking is an order of up to 16 members, packed into one word to keep leases small: four
// bits for each position, the first position lowest.
type Ranking uint64

// RankingOf returns the Ranking with the given members in order.
func RankingOf(order ...int) Ranking {
	var r Ranking
	for n, i := range order {
		r |= Ranking(i) << (4 * n)
	}
	return r
}

// At returns the member at position n, counted from 0.
func (r Ranking) At(n int) int { return int(r >> (4 * n) & 15) }
