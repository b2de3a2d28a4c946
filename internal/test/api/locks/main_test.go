package locks_test

//suite:unit first
//suite:race first
