package membership_test

//suite:unit first
//suite:race first
