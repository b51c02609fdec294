package progress

import "container/list"

// pool is a set of rows that share a limit.
type pool struct {
	byAge map[uint64]*list.List // each owner's rows, oldest first
	rows  int
}

func newPool() *pool { return &pool{byAge: map[uint64]*list.List{}} }

// touch makes r the youngest row of its owner, and takes it out of any other pool.
func (p *pool) touch(r *row) {
	if r.pool == p {
		p.byAge[r.Owner].MoveToBack(r.age)
		return
	}
	r.leavePool()
	if p.byAge[r.Owner] == nil {
		p.byAge[r.Owner] = list.New()
	}
	r.pool, r.age = p, p.byAge[r.Owner].PushBack(r)
	p.rows++
}

func (r *row) leavePool() {
	p := r.pool
	if p == nil {
		return
	}
	p.byAge[r.Owner].Remove(r.age)
	if p.byAge[r.Owner].Len() == 0 {
		delete(p.byAge, r.Owner)
	}
	r.pool, r.age = nil, nil
	p.rows--
}

// nextToEvict returns the oldest row of the owner with the most, so that an owner who invents writers
// displaces only its own. The pool must not be empty.
func (p *pool) nextToEvict() *row {
	var most *list.List
	for _, rows := range p.byAge {
		if most == nil || rows.Len() > most.Len() {
			most = rows
		}
	}
	return most.Front().Value.(*row)
}
