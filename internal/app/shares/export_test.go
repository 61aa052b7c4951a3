package shares

// Fill takes a survey at another time, or with another limit.
var Fill = (*Survey).fill
