package daemon

// spillBusyKeys has its own file, which TestSpillingChangesOnlyDelay replaces to build a weir that never spills.
const spillBusyKeys = true
