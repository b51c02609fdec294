package drain

// NewInTurns is New for a drain whose goroutines run under a scheduler.
var NewInTurns = newDrain[Shard]
