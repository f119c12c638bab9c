package upgrade

// newFeatures has a statement for each feature that the previous release lacks. They run in order, after featureSetup.
var newFeatures = []string{}

// featureSetup creates the objects that newFeatures uses. The previous release accepts it.
var featureSetup = []string{}
